# The order is that of docs/guides/maintenance.md#upgrade-order. An interrupted upgrade continues in the next run.
- name: Compare the installed package
  ansible.builtin.import_tasks: package.yml
  vars:
    leasehold_only_compare: true
  when: leasehold_machine.services != []

- name: Find the services that run a replaced binary
  ansible.builtin.shell: test "/proc/$(systemctl show --value --property MainPID leasehold-{{ item }})/exe" -ef /usr/bin/leasehold
  loop: "{{ leasehold_machine.services }}"
  register: leasehold_binaries
  changed_when: false
  failed_when: false
  check_mode: false

- name: Note which services need an upgrade
  ansible.builtin.set_fact:
    leasehold_outdated: >-
      {{ leasehold_machine.services if leasehold_installation is changed
         else leasehold_binaries.results | rejectattr('rc', '==', 0) | map(attribute='item') | list }}

- name: Upgrade one service at a time
  when: leasehold_members | map('extract', hostvars, 'leasehold_outdated') | flatten != [] and not ansible_check_mode
  block:
    - name: Wait until the cluster can spare a service
      ansible.builtin.import_tasks: wait.yml

    - name: Check that the running release allows a rolling upgrade
      ansible.builtin.assert:
        that: leasehold_listed.stdout | from_json | map(attribute='version') | select('version', '0.5.0', '<') | list == []
        fail_msg: This cluster must be stopped for the upgrade. See docs/guides/maintenance.md#upgrade-an-older-release.
        quiet: true

    - name: Take a backup
      when: inventory_hostname == leasehold_admin
      block:
        - name: Create the directory for the backup
          ansible.builtin.file:
            path: /var/backups/leasehold
            state: directory
            mode: "0700"

        - name: Write the backup
          ansible.builtin.command: leasehold backup /var/backups/leasehold
          changed_when: true

    - name: Note the leader
      ansible.builtin.set_fact:
        leasehold_leader: "{{ (leasehold_status.stdout | from_json).leader }}"

    - name: Upgrade the followers, the leader and then the frontends
      ansible.builtin.include_tasks: restart.yml
      loop: "{{ (leasehold_followers + leasehold_leaders) | product(['store']) | list + leasehold_members | product(['frontend']) | list }}"
      loop_control:
        loop_var: leasehold_step
      when: leasehold_step[1] in hostvars[leasehold_step[0]].leasehold_outdated
      vars:
        leasehold_leaders: "{{ leasehold_machines | selectattr('store', '==', leasehold_leader) | map(attribute='host') | list }}"
        leasehold_followers: "{{ leasehold_members | reject('in', leasehold_leaders) | list }}"
