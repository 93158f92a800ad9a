# Sets pb_spec to the checked inventory, and pb_plan to the work. Changes nothing on the hosts.
- name: Read the inventory
  ansible.builtin.set_fact:
    pb_spec: "{{ hostvars | pillarbox_inventory(groups) }}"
  run_once: true

# --limit skips the play on localhost.
- name: Check the inventory
  ansible.builtin.fail:
    msg: "{{ pb_spec.errors }}"
  run_once: true
  when: pb_spec.errors | length > 0

- name: Inspect the hosts
  ansible.builtin.script:
    cmd: files/host_state.py {{ pb_spec.hosts[inventory_hostname].directories | map('quote') | join(' ') }}
    executable: python3
  register: pb_inspection
  changed_when: false
  check_mode: false

- name: Make the plan
  ansible.builtin.set_fact:
    pb_plan: "{{ pb_spec | pillarbox_plan(states, key_ids, pb_upgrade | default(false)) }}"
  vars:
    states: "{{ dict(ansible_play_hosts | zip(ansible_play_hosts | map('extract', hostvars, ['pb_inspection', 'stdout']) | map('from_json'))) }}"
    key_ids: "{{ lookup('file', pb_spec.key_file) | regex_findall('(?m)^\\s*([0-9a-f]{16})\\s') if pb_spec.key_file else [] }}"
  run_once: true

- name: Check the hosts
  ansible.builtin.fail:
    msg: "{{ pb_plan.errors }}"
  run_once: true
  when: pb_plan.errors | length > 0

- name: Show the plan
  ansible.builtin.debug:
    msg: "{{ pb_plan.summary or 'Nothing to do.' }}"
  run_once: true
