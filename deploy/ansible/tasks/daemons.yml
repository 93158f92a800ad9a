# Starts the stopped daemons of pb_role on all hosts, then restarts the outdated ones.
# The admin host drives the restarts, one at a time.
- name: Start daemons ({{ pb_role }})
  ansible.builtin.include_tasks: start.yml
  vars:
    pb_host: "{{ inventory_hostname }}"
    pb_daemons: "{{ pb.start[pb_role] }}"
  when: pb.start[pb_role] | length > 0

- name: Restart daemons ({{ pb_role }})
  ansible.builtin.include_tasks: restart.yml
  loop: "{{ pb_plan.running[pb_role] if pb_is_admin else [] }}"
  loop_control:
    loop_var: pb_daemon
    label: "{{ pb_daemon.host }} {{ pb_daemon.unit }}"
  when: pb_daemon.stale or pb_daemon.unit in hostvars[pb_daemon.host].pb_new_secrets | default([])
