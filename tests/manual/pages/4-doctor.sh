# `leasehold doctor` finds no problems on the healthy site, both remotely and on a node's machine.

page docs/guides/monitoring.md desk
poll 'leasehold doctor' 'no problems found'
poll '--output json' '"findings": \[\]'
machine=dhcp1
run '--bundle' 'Client data'
poll frontend.toml 'joined on eth0'
wait_until prints 'ok +store-1 +reach' on dhcp1 leasehold doctor
