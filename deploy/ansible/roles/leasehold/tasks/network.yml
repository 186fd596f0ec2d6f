# In a permanent directory, a pattern in `include` would still match files that have been deleted on the control node.
- name: Create a temporary directory
  ansible.builtin.tempfile:
    state: directory
  register: leasehold_directory
  changed_when: false

- name: Copy the network files
  ansible.builtin.copy:
    src: "{{ leasehold_network_dir }}/"
    dest: "{{ leasehold_directory.path }}"
    mode: "0600"
  changed_when: false

- name: Apply the network file
  ansible.builtin.command:
    cmd: leasehold network apply network.toml --output json {{ '--dry-run' if ansible_check_mode else '' }} {{ leasehold_apply_options }}
    chdir: "{{ leasehold_directory.path }}"
  register: leasehold_applied
  # With code 4, the store is unavailable. It may have just started.
  until: leasehold_applied.rc != 4
  retries: 3
  delay: 2
  # Release 0.5.0 has only the field `unchanged`.
  changed_when:
    - leasehold_applied.rc == 0
    - (leasehold_applied.stdout | from_json).changed | default(not (leasehold_applied.stdout | from_json).get('unchanged'))
  failed_when: false

- name: Delete the temporary directory
  ansible.builtin.file:
    path: "{{ leasehold_directory.path }}"
    state: absent
  changed_when: false

- name: Check that the file was accepted
  ansible.builtin.assert:
    that: leasehold_applied.rc == 0
    fail_msg: "{{ leasehold_applied.stderr }}"
    quiet: true
