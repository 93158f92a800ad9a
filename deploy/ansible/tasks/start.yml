# Enables and starts pb_daemons on pb_host, and joins those that are new.
- name: Upgrade the package
  ansible.builtin.include_tasks: install.yml
  when: pb_daemons | selectattr('install') | length > 0

- name: Provide join tokens
  ansible.builtin.include_tasks: tokens.yml
  vars:
    pb_joining: "{{ pb_daemons | selectattr('token') }}"
  when: pb_joining | length > 0

- name: Start the services
  ansible.builtin.script: files/service.sh start {{ pb_timeout }} {{ pb_daemons | map(attribute='unit') | join(' ') }}
  delegate_to: "{{ pb_host }}"
