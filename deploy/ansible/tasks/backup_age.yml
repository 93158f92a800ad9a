# Sets the maximum age of the last backup. Runs on the admin host, after the monitors' upgrade.
- name: Read the maximum age of backups
  ansible.builtin.command: pillarbox backup max-age --conf /etc/pillarbox
  register: pb_old_max_age
  changed_when: false

# The command is refused until a restarted monitor has rejoined.
- name: Set the maximum age of backups
  ansible.builtin.command: pillarbox backup max-age --conf /etc/pillarbox {{ pb_spec.backup_max_age }}
  register: pb_new_max_age
  until: pb_new_max_age.rc == 0
  retries: "{{ pb_retries }}"
  delay: 2
  changed_when: pb_new_max_age.stdout != pb_old_max_age.stdout
