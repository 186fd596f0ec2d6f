- name: Install the package
  ansible.builtin.apt:
    deb: "{{ '/var/cache/leasehold.deb' if leasehold_deb else omit }}"
    name: "{{ omit if leasehold_deb else 'leasehold=' ~ leasehold_version }}"
    allow_change_held_packages: true
  # restart.yml restarts the services, in the right order.
  environment:
    LEASEHOLD_RESTART: ""
    NEEDRESTART_SUSPEND: "1"
  check_mode: "{{ ansible_check_mode or leasehold_only_compare | default(false) }}"
  register: leasehold_installation
