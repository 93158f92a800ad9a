# Fails unless all daemons are up and all data has its replicas. Other warnings are shown.
- name: Check the health
  ansible.builtin.import_tasks: health.yml
  vars:
    pb_wait_for: a healthy cluster
    pb_unwanted: HEALTH_ERR|MON_DOWN|OSD_DOWN|PG_AVAILABILITY|PG_DEGRADED|POOL_TOO_FEW_OSDS

# Moving data to new disks can take hours.
- name: Wait up to a minute for data to move
  ansible.builtin.command:
    argv:
      - sh
      - -c
      - for i in $(seq 60); do pillarbox health detail | grep -qE '_MISPLACED|PG_AVAILABILITY|PG_DEGRADED' || break; sleep 1; done; pillarbox health detail
  environment:
    PILLARBOX_CONF: /etc/pillarbox
  register: pb_settled
  changed_when: false
  failed_when: pb_settled.stdout is not match('HEALTH_(OK|WARN)')
  when: pb_plan.summary | length > 0 and pb_health.stdout is search('_MISPLACED')

- name: Show the health
  ansible.builtin.debug:
    msg: "{{ pb_settled.stdout_lines | default(pb_health.stdout_lines) + pb_plan.notes }}"
