# Each machine must also set leasehold_store, and two of them leasehold_frontend. See docs/guides/ansible.md.

# The inventory group with all machines of the cluster.
leasehold_group: leasehold

# Set one of these: a package file on the control node, or a version in a repository that the machines already use.
leasehold_deb: ""
leasehold_version: ""

# A directory on the control node, with network.toml and the files that it includes.
leasehold_network_dir: ""
# Further arguments for `leasehold network apply`, such as --allow-lease-loss.
leasehold_apply_options: ""

# These take effect only when a machine is set up.
leasehold_cluster: site
leasehold_address: "{{ inventory_hostname }}"
leasehold_interface: ""
leasehold_relay_interface: ""
leasehold_metrics: "::1"

# The inventory name of a new machine whose predecessor is off. Pass it with --extra-vars, for one run.
leasehold_replace: ""

# How many times to check, two seconds apart, whether the cluster has recovered from a step.
leasehold_retries: 60
