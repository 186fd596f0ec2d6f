# The doctor finds nothing on the healthy site, from outside and on a node's machine.

page docs/guides/monitoring.md desk
look 'leasehold doctor' 'no problems found'
look '--output json' '"findings": \[\]'
machine=dhcp1
look frontend.toml 'joined on eth0'
wait_until prints 'ok +store-1 +reach' on dhcp1 leasehold doctor
