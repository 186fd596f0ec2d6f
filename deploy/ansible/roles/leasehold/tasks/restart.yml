# leasehold_step is a machine and a service. All machines include this file, so that they go through the steps together.
- name: Upgrade one service
  when: inventory_hostname == leasehold_step[0]
  block:
    - name: Install the package before the store node restarts
      ansible.builtin.import_tasks: package.yml
      when: leasehold_step[1] == 'store'

    - name: Restart leasehold-{{ leasehold_step[1] }}
      ansible.builtin.systemd:
        name: leasehold-{{ leasehold_step[1] }}
        state: restarted

- name: Wait until the service is back
  ansible.builtin.import_tasks: wait.yml
