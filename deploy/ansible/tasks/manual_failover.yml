# The monitors accept the flag once every daemon has reported its release. Runs on the admin host.
- name: Read the cluster's flags
  ansible.builtin.command: pillarbox status --format json --conf /etc/pillarbox
  register: pb_flags
  until: pb_flags.rc == 0
  retries: "{{ pb_retries }}"
  delay: 2
  changed_when: false

- name: Declare two servers without a witness
  ansible.builtin.command: pillarbox set manual-failover --conf /etc/pillarbox
  register: pb_flag_set
  until: pb_flag_set.rc == 0
  retries: "{{ pb_retries }}"
  delay: 2
  when: "'manual-failover' not in (pb_flags.stdout | from_json).flags | default([])"
