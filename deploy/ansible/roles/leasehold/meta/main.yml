galaxy_info:
  author: Leasehold developers
  description: Installs, configures and upgrades a Leasehold DHCPv6 cluster on two or three machines
  license: MIT OR Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [bookworm]
