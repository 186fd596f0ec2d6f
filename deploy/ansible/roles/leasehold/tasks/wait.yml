# `status --check` would also wait for problems that do not affect an upgrade, such as a nearly full pool.
- name: Wait until all store nodes vote and have caught up
  ansible.builtin.command: leasehold nodes --output json
  register: leasehold_listed
  until:
    - leasehold_listed.rc == 0
    - leasehold_listed.stdout | from_json | rejectattr('reachable') | list == []
    - leasehold_listed.stdout | from_json | selectattr('role', '==', 'learner') | list == []
    - >-
      leasehold_listed.stdout | from_json | map(attribute='matched_index') | max
      - leasehold_listed.stdout | from_json | map(attribute='matched_index') | min < 100
  retries: "{{ leasehold_retries }}"
  delay: 2
  changed_when: false
  delegate_to: "{{ leasehold_admin }}"
  run_once: true # noqa: run-once[task]

- name: Wait until all relationships are NORMAL
  ansible.builtin.command: leasehold status --output json
  register: leasehold_status
  until:
    - leasehold_status.rc == 0
    - (leasehold_status.stdout | from_json).relationships | rejectattr('state', '==', 'NORMAL') | list == []
  retries: "{{ leasehold_retries }}"
  delay: 2
  changed_when: false
  delegate_to: "{{ leasehold_admin }}"
  run_once: true # noqa: run-once[task]
