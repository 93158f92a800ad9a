# Upgrades a cluster, one daemon at a time. This is site.yml with permission to replace the package.
#
#   ansible-playbook -i INVENTORY upgrade.yml -e pillarbox_package_file=FILE
- name: Upgrade the cluster
  ansible.builtin.import_playbook: site.yml
  vars:
    pb_upgrade: true
