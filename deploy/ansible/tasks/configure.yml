# Writes a host's directories, secrets and settings.
#
# A file /run/pillarbox-deploy/UNIT.stale records that a running daemon needs a restart.
# The validate commands create it, because they run just before a file is replaced.
- name: Create the directories
  ansible.builtin.file:
    path: "{{ item.path }}"
    state: directory
    owner: "{{ item.owner | default(omit) }}"
    group: "{{ item.owner | default(omit) }}"
    mode: "{{ 'u=rwX,go=' if 'owner' in item else omit }}"
    recurse: "{{ item.recurse | default(false) }}"
    follow: "{{ not item.recurse | default(false) }}"
  loop: "{{ pb.directories }}"
  loop_control:
    label: "{{ item.path }}"

- name: Copy keys and credentials
  ansible.builtin.copy:
    src: "{{ item.src }}"
    dest: "{{ item.dest }}"
    owner: "{{ item.owner }}"
    group: "{{ item.owner }}"
    mode: "0600"
    validate: "{{ 'sh -c \"install -D /dev/null /run/pillarbox-deploy/' ~ item.unit ~ '.stale\" %s' if item.restart else omit }}"
  diff: false
  loop: "{{ pb.secrets }}"
  loop_control:
    label: "{{ item.dest }}"
  register: pb_secrets

- name: Write the settings
  ansible.builtin.copy:
    content: "{{ pb.settings }}"
    dest: /etc/pillarbox/pillarbox.toml
    mode: "0644"
    validate: >-
      sh -ec 'pillarbox settings check "$0";
      for unit; do install -D /dev/null "/run/pillarbox-deploy/$unit.stale"; done'
      %s {{ pb.changed_units | join(' ') }}
  when: pb.settings is not none

- name: Note the daemons with new credentials
  ansible.builtin.set_fact:
    pb_new_secrets: "{{ pb_secrets.results | select('changed') | map(attribute='item') | selectattr('restart') | map(attribute='unit') }}"
  when: pb_secrets is changed
