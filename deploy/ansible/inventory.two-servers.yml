# Two mail servers and a small witness. docs/guides/two-servers.md explains the layout.
# Without a third machine, remove the host "witness" and set pillarbox_manual_failover.
all:
  vars:
    ansible_user: root
    ansible_pipelining: true
    pillarbox_package_file: /root/pillarbox.deb
    # pillarbox_manual_failover: true

pillarbox_mons:
  hosts:
    mail1:
    mail2:
    witness:

pillarbox_osds:
  hosts:
    mail1:
    mail2:
  vars:
    pillarbox_disks:
      - path: /srv/disk0

pillarbox_witnesses:
  hosts:
    witness:

pillarbox_mounts:
  hosts:
    mail1:
    mail2:
