# Gives each daemon in pb_joining a token on pb_host. A token travels only on standard
# input and output of tasks with no_log, and rests only in /run.
- name: Create the tokens
  ansible.builtin.command:
    argv: "{{ ['pillarbox', 'token', 'create', '--conf', '/etc/pillarbox'] + item.token }}"
  delegate_to: "{{ pb_plan.admin }}"
  loop: "{{ pb_joining }}"
  register: pb_tokens
  failed_when: false
  no_log: true

- name: Check the tokens
  ansible.builtin.fail:
    msg: "cannot create a token on {{ pb_plan.admin }}: {{ failures | map(attribute='stderr') | unique | join('; ') }}"
  vars:
    failures: "{{ pb_tokens.results | rejectattr('rc', 'eq', 0) }}"
  when: failures | length > 0

- name: Store the tokens
  ansible.builtin.command:
    cmd: install -D -m 600 -o {{ item.item.owner }} /dev/stdin /run/pillarbox-deploy/{{ item.item.unit }}.token
    stdin: "{{ item.stdout }}"
  delegate_to: "{{ pb_host }}"
  loop: "{{ pb_tokens.results }}"
  no_log: true

# Monitors and OSDs read their token when they start.
- name: Join the clients
  ansible.builtin.shell: runuser -u {{ item.owner }} -- pillarbox join --conf {{ item.dir }} </run/pillarbox-deploy/{{ item.unit }}.token
  delegate_to: "{{ pb_host }}"
  loop: "{{ pb_joining | selectattr('token.0', 'eq', 'client') }}"
  loop_control:
    label: "{{ item.name }}"
