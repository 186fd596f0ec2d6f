# The HTTP API, with curl and Ansible.

page docs/guides/http-api.md desk
wait_until is_healthy
cp "$site/authority/ca.pem" "$WORK/desk/home"
run 'token create'
keep 'api()'
poll 'api status' '"findings"'
poll 'leases?link' '"state":"active"'
poll 'leases.csv'
wait_until grep ,active,lan, "$WORK/desk/home/leases.csv"
poll 'search?' '"printer"'
run '-X PUT' '"changed":true'
run '--etag-save'
run 'sed '
run 'If-Match' '"changed":true'
code=22 run 'If-Match' precondition_failed
run '-X DELETE' '"changed":true'

run '-o options.json'
run '::54'
on desk sh -c 'leasehold token create --api --name network-admin --role admin >token'
run '-T options.json' '"version"'
run 'links/lab -X PUT' '"changed":true'
poll 'links/lab/status' '"state":"up"'
run 'links/lab -X DELETE' '"changed":true'
run 'api network/versions' '"version":10'
run rollback '"changed":true'
wait_until is_healthy

# A watch never ends by itself. The second one must report a lease that was assigned while neither was open.
watch_for_a_second() { # substring, pattern
    prelude+=$'curl() { command curl --max-time 1 "$@"; }\n' code=28 poll "$@"
}
watch_for_a_second 'tee changes' '^id:'
lease --interface eth0
watch_for_a_second Last-Event-ID '"state":"active"'

block yaml 1 >"$WORK/desk/home/scanner.yml"
LC_ALL=C.UTF-8 run ansible-playbook 'ok=1 +changed=1'
LC_ALL=C.UTF-8 run ansible-playbook 'ok=1 +changed=0'

block csv 1 >"$WORK/desk/home/netbox.csv"
run 'dry_run' web-2-eth0
run "netbox' --data" '"added":2'
run "netbox' --data" '"changed":false'
