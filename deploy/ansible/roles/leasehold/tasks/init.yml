- name: Check that one machine has the names that init gives its nodes
  ansible.builtin.assert:
    that: leasehold_machines | selectattr('store', '==', 'store-1') | map(attribute='frontend') | list == ['fe-a']
    fail_msg: "One machine must have `leasehold_store: store-1` and `leasehold_frontend: fe-a`."
    quiet: true

- name: Set up the first machine
  when: leasehold_store == 'store-1'
  block:
    # The required prefix appears only in the generated network file. With --start, clients would be served from that file.
    - name: Create the CA and the node files
      ansible.builtin.command:
        argv: "{{ ['leasehold', 'init', '--prefix', '2001:db8::/64'] + leasehold_init_options + leasehold_interface_options }}"
        creates: /etc/leasehold/store.toml
      vars:
        leasehold_init_options: [--cluster, "{{ leasehold_cluster }}", --address, "{{ leasehold_address }}", --metrics, "{{ leasehold_metrics }}"]

    - name: Delete the generated network file
      ansible.builtin.file:
        path: /etc/leasehold/network.toml
        state: absent

    - name: Note that both services are set up
      ansible.builtin.set_fact:
        leasehold_machine: "{{ leasehold_machine | combine({'services': ['store', 'frontend']}) }}"
