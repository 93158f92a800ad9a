# The monitors that have joined start together, because each waits for a majority.
# New monitors then join one at a time.
- name: Create the cluster
  ansible.builtin.script:
    cmd: files/init.sh {{ pb_plan.init | map('quote') | join(' ') }}
    creates: /var/lib/pillarbox/mon/cluster.json
  when: pb_is_admin and pb_plan.init | length > 0

- name: Start the monitors
  ansible.builtin.include_tasks: start.yml
  vars:
    pb_host: "{{ inventory_hostname }}"
    pb_daemons: "{{ pb.start.mon }}"
  when: pb.start.mon | length > 0

- name: Create admin credentials
  ansible.builtin.script: files/admin.sh
  when: pb.create_admin

- name: Add monitors
  ansible.builtin.include_tasks: add_monitor.yml
  loop: "{{ pb_plan.new_monitors if pb_is_admin else [] }}"
  loop_control: &each_daemon
    loop_var: pb_daemon
    label: "{{ pb_daemon.host }}"

- name: Restart monitors
  ansible.builtin.include_tasks: restart.yml
  loop: "{{ pb_plan.running.mon | selectattr('stale') if pb_is_admin else [] }}"
  loop_control: *each_daemon
