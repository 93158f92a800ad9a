# Waits until the health report no longer matches the pattern pb_unwanted.
- name: Wait for {{ pb_wait_for }}
  ansible.builtin.command: pillarbox health detail --conf /etc/pillarbox
  register: pb_health
  until: pb_health.stdout is match('HEALTH_') and pb_health.stdout is not search(pb_unwanted)
  retries: "{{ pb_retries }}"
  delay: 2
  changed_when: false
  failed_when: pb_health.stdout is not match('HEALTH_') or pb_health.stdout is search(pb_unwanted)
