- name: List the cluster's nodes
  ansible.builtin.command: leasehold {{ 'nodes' if item == 'store' else 'frontends' }} --filter name={{ leasehold_nodes[item] | quote }} --output json
  loop: "{{ leasehold_missing }}"
  register: leasehold_known
  changed_when: false
  check_mode: false
  delegate_to: "{{ leasehold_admin }}"

# A frontend is listed as soon as the network file names it.
- name: Note whether another machine had these names
  ansible.builtin.set_fact:
    leasehold_is_replacement: >-
      {{ leasehold_known.results | map(attribute='stdout') | map('from_json') | flatten
         | map(attribute='state', default='') | reject('==', 'never_seen') | list != [] }}

- name: Check that the replacement is confirmed
  ansible.builtin.assert:
    that: not leasehold_is_replacement or leasehold_replace == inventory_hostname
    fail_msg: >-
      Another machine ran {{ leasehold_missing | map('extract', leasehold_nodes) | join(' and ') }}. Make sure that it is off
      or cannot reach any client, then pass `--extra-vars leasehold_replace={{ inventory_hostname }}`.
    quiet: true

# no_log also hides errors, so the last two tasks report them. Tokens appear only on standard output.
- name: Join with tokens
  when: not ansible_check_mode
  vars:
    leasehold_issued: "{{ [leasehold_replaced] if leasehold_is_replacement else leasehold_created.results }}"
    leasehold_results: "{{ leasehold_issued + leasehold_joined.results | reject('skipped') | list }}"
  block:
    - name: Declare the previous machine lost
      ansible.builtin.command:
        argv: "{{ ['leasehold', 'replace-machine', '--i-made-sure', '--output', 'json'] + leasehold_missing | map('extract', leasehold_nodes) | list }}"
      register: leasehold_replaced
      changed_when: true
      failed_when: false
      delegate_to: "{{ leasehold_admin }}"
      no_log: true
      when: leasehold_is_replacement

    - name: Create the tokens
      ansible.builtin.command: leasehold token create --role {{ item }} --name {{ leasehold_nodes[item] | quote }}
      loop: "{{ leasehold_missing }}"
      register: leasehold_created
      changed_when: true
      failed_when: false
      delegate_to: "{{ leasehold_admin }}"
      no_log: true
      when: not leasehold_is_replacement

    # Other local users could see a token in the arguments.
    - name: Join the cluster
      ansible.builtin.command:
        argv: "{{ ['leasehold', 'join', '-', '--start', '--metrics', leasehold_metrics] + leasehold_join_options[item] }}"
        stdin: "{{ leasehold_tokens[leasehold_missing.index(item)] }}"
      vars:
        leasehold_join_options:
          store: [--address, "{{ leasehold_address }}"]
          frontend: "{{ leasehold_interface_options }}"
        leasehold_tokens: >-
          {{ (leasehold_replaced.stdout | from_json).tokens if leasehold_is_replacement
             else leasehold_created.results | map(attribute='stdout') | list }}
      loop: "{{ leasehold_missing }}"
      register: leasehold_joined
      changed_when: true
      failed_when: false
      throttle: 1
      no_log: true
      when: leasehold_issued | rejectattr('rc', '==', 0) | list == []

    - name: Show the messages, which list any files to copy from other nodes
      ansible.builtin.debug:
        msg: "{{ leasehold_results | map(attribute='stderr_lines') | flatten }}"

    - name: Check that the machine has joined
      ansible.builtin.assert:
        that: leasehold_results | rejectattr('rc', '==', 0) | list == []
        fail_msg: "{{ leasehold_results | rejectattr('rc', '==', 0) | map(attribute='stderr') | join(' ') }}"
        quiet: true
