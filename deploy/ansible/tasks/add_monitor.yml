# Joins the monitor pb_daemon. Runs on the admin host.
- name: List the monitors
  ansible.builtin.command: &mon_stat pillarbox mon stat --format json --conf /etc/pillarbox
  register: pb_status
  until: pb_status.rc == 0
  retries: "{{ pb_retries }}"
  delay: 2
  changed_when: false

# A monitor that forgot its votes must not return as the same member.
- name: Refuse a monitor that lost its data
  ansible.builtin.fail:
    msg: >-
      {{ pb_daemon.host }} is the cluster's {{ known[0] }}, but {{ pb_daemon.dir }} is empty.
      If its data is lost, run 'pillarbox mon rm {{ known[0] }}' on {{ inventory_hostname }}, and repeat this run.
  vars:
    mons: "{{ (pb_status.stdout | from_json).mons }}"
    known: "{{ (mons | selectattr('name', 'eq', pb_daemon.name) + mons | selectattr('addr', 'eq', pb_daemon.addr)) | map(attribute='name') }}"
  when: known | length > 0

- name: Start the monitor
  ansible.builtin.include_tasks: start.yml
  vars:
    pb_host: "{{ pb_daemon.host }}"
    pb_daemons: ["{{ pb_daemon }}"]

- name: Wait until the monitor votes
  ansible.builtin.command: *mon_stat
  register: pb_status
  until: pb_status.rc == 0 and pb_daemon.name in (pb_status.stdout | from_json).mons | map(attribute='name')
  retries: "{{ pb_retries }}"
  delay: 2
  changed_when: false

- name: Create admin credentials
  ansible.builtin.script: files/admin.sh
  delegate_to: "{{ pb_daemon.host }}"
