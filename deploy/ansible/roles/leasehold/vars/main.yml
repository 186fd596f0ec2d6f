# This machine's services, each with its node's name.
leasehold_nodes: "{{ {'store': leasehold_store} | combine({'frontend': leasehold_frontend} if leasehold_frontend is defined else {}) }}"
leasehold_missing: "{{ leasehold_nodes | reject('in', leasehold_machine.services) | list }}"

leasehold_interface_options: >-
  {{ (['--interface', leasehold_interface] if leasehold_interface else [])
     + (['--relay-interface', leasehold_relay_interface] if leasehold_relay_interface else []) }}

leasehold_machines: "{{ groups[leasehold_group] | map('extract', hostvars, 'leasehold_machine') | list }}"
# The machines whose store node is set up. Admin commands run on the first.
leasehold_members: "{{ leasehold_machines | selectattr('services', 'contains', 'store') | map(attribute='host') | list }}"
leasehold_admin: "{{ leasehold_members | first }}"
