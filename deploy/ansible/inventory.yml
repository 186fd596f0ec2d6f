# An example site. For two machines, leave out the third. See docs/guides/ansible.md.
leasehold:
  hosts:
    dhcp1.example.net:
      leasehold_store: store-1
      leasehold_frontend: fe-a
    dhcp2.example.net:
      leasehold_store: store-2
      leasehold_frontend: fe-b
    dhcp3.example.net:
      leasehold_store: store-3
  vars:
    leasehold_interface: eth0
    leasehold_network_dir: "{{ inventory_dir }}/network"
