# Installs or upgrades the package on pb_host. The package restarts nothing.
- name: Copy the package
  ansible.builtin.copy:
    src: "{{ pb_spec.package_file }}"
    dest: /var/cache/pillarbox.deb
    mode: "0644"
  delegate_to: "{{ pb_host }}"
  when: pb_spec.package_file is not none

- name: Install the package
  ansible.builtin.apt:
    deb: "{{ '/var/cache/pillarbox.deb' if pb_spec.package_file else omit }}"
    name: "{{ omit if pb_spec.package_file else 'pillarbox' ~ ('=' ~ pb_plan.version if pb_plan.version else '') }}"
    update_cache: true
    allow_downgrade: "{{ pb_spec.allow_downgrade }}"
  delegate_to: "{{ pb_host }}"
