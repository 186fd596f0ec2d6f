- name: Deploy Leasehold
  hosts: leasehold
  become: true
  gather_facts: false
  roles:
    - leasehold
