- name: Deploy the cluster
  # Each step relies on the previous one having succeeded on all machines. The role has no `always` sections, because
  # with ansible-core 2.14 the other machines would continue after a failure in such a block.
  any_errors_fatal: true
  block:
    # Without the other machines, a replacement for the first one would look like the start of a new cluster.
    - name: Check that the play has all machines
      ansible.builtin.assert:
        that: ansible_play_batch | sort == groups[leasehold_group] | sort
        fail_msg: All machines of the group {{ leasehold_group }} must be reachable. Do not use --limit or serial.
        quiet: true

    - name: Check the settings
      ansible.builtin.assert:
        that:
          - "[leasehold_deb, leasehold_version] | select | list | length == 1"
          - (leasehold_network_dir ~ '/network.toml') is file
        fail_msg: Set either leasehold_deb or leasehold_version, and set leasehold_network_dir to a directory with network.toml.
        quiet: true

    - name: Find the node files
      ansible.builtin.stat:
        path: /etc/leasehold/{{ item }}.toml
      loop: [store, frontend]
      register: leasehold_files

    - name: Note which services are set up
      ansible.builtin.set_fact:
        leasehold_machine:
          host: "{{ inventory_hostname }}"
          store: "{{ leasehold_store }}"
          frontend: "{{ leasehold_frontend | default('') }}"
          services: "{{ leasehold_files.results | selectattr('stat.exists') | map(attribute='item') | list }}"

    - name: Check the names
      ansible.builtin.assert:
        that:
          - leasehold_machines | length in [2, 3]
          - leasehold_machines | selectattr('store', '==', leasehold_store) | list | length == 1
          - leasehold_frontend is undefined or leasehold_machines | selectattr('frontend', '==', leasehold_frontend) | list | length == 1
        fail_msg: The group needs two or three machines, and no two may have the same leasehold_store or leasehold_frontend.
        quiet: true

    - name: Copy the package
      ansible.builtin.copy:
        src: "{{ leasehold_deb }}"
        dest: /var/cache/leasehold.deb
        mode: "0644"
      when: leasehold_deb is truthy

    - name: Update the package lists
      ansible.builtin.apt:
        update_cache: true
      changed_when: false
      when: leasehold_version is truthy

    - name: Install the package on new machines
      ansible.builtin.import_tasks: package.yml
      when: leasehold_machine.services == []

    - name: Create the cluster
      ansible.builtin.include_tasks: init.yml
      when: leasehold_members == []

    - name: Start the services
      ansible.builtin.systemd:
        name: leasehold-{{ item }}
        enabled: true
        state: started
      loop: "{{ leasehold_machine.services }}"

    - name: Upgrade the cluster
      ansible.builtin.import_tasks: upgrade.yml

    - name: Keep `apt-get upgrade` from restarting the services out of order
      ansible.builtin.dpkg_selections:
        name: leasehold
        selection: hold
      when: leasehold_version is truthy

    # This follows the upgrade because the file may use new keys. It precedes `join`, which looks up the links in it.
    - name: Apply the network file
      ansible.builtin.import_tasks: network.yml
      check_mode: false
      when: inventory_hostname == leasehold_admin

    - name: Join the new machines
      ansible.builtin.include_tasks: join.yml
      when: leasehold_missing != []

    - name: Check the cluster
      ansible.builtin.command: leasehold status --check
      register: leasehold_check
      until: leasehold_check.rc == 0
      retries: "{{ leasehold_retries }}"
      delay: 2
      changed_when: false
      when: inventory_hostname == leasehold_admin and not ansible_check_mode
