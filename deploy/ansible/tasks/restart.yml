# Restarts pb_daemon when the cluster can spare it. Runs on the admin host.
- name: Upgrade the package
  ansible.builtin.include_tasks: install.yml
  vars:
    pb_host: "{{ pb_daemon.host }}"
  when: pb_daemon.install

- name: Wait until all monitors are up
  ansible.builtin.include_tasks: health.yml
  vars:
    pb_wait_for: all monitors
    pb_unwanted: MON_DOWN
  when: pb_daemon.kind == 'mon'

# The restart ends the reservation.
- name: Reserve the stop
  ansible.builtin.command: >-
    pillarbox osd ok-to-stop --conf /etc/pillarbox --reserve --ttl {{ [pb_timeout | int, 86400] | min }}s {{ pb_daemon.member | quote }}
  register: pb_ok_to_stop
  until: pb_ok_to_stop.rc == 0
  retries: "{{ pb_retries }}"
  delay: 2
  changed_when: false
  when: >-
    pb_daemon.kind in ('osd', 'witness') and not pb_spec.manual_failover
    or pb_daemon.kind == 'mon' and groups['pillarbox_mons'] | length > 2

# Without a witness, every restart defers mail for a few seconds, so ok-to-stop never agrees.
- name: Wait until both servers have all mail
  ansible.builtin.include_tasks: health.yml
  vars:
    pb_wait_for: both servers
    pb_unwanted: OSD_DOWN|PG_AVAILABILITY|PG_DEGRADED|CHUNKS_MISPLACED
  when: pb_daemon.kind == 'osd' and pb_spec.manual_failover

- name: Let load balancers find the previous gateway
  ansible.builtin.command: sleep {{ pb_daemon.pause }}
  changed_when: false
  when: pb_daemon.pause > 0

- name: "{{ pb_daemon.action | capitalize }} {{ pb_daemon.unit }} on {{ pb_daemon.host }}"
  ansible.builtin.script: files/service.sh {{ pb_daemon.action }} {{ pb_timeout }} {{ pb_daemon.unit }}
  delegate_to: "{{ pb_daemon.host }}"
