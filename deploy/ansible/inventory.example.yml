# Three storage hosts and two mail hosts. docs/guides/deploy.md lists all variables.
all:
  vars:
    ansible_user: root
    ansible_pipelining: true
    # Without this variable, the hosts install the package from their repositories.
    pillarbox_package_file: /root/pillarbox.deb

pillarbox_mons:
  hosts:
    s1:
    s2:
    s3:

pillarbox_osds:
  hosts:
    s1:
    s2:
    s3:
  vars:
    pillarbox_disks:
      - path: /srv/disk0
        class: ssd

pillarbox_mounts:
  hosts:
    mx1:
    mx2:

pillarbox_gateways:
  hosts:
    mx1:
