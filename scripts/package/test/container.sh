# Part of scripts/package/test.sh: the image and the compose file. Podman, with private storage, replaces Docker Engine.
# The base system replaces the base image, so no registry is contacted.

podman_pid=

start_podman() {
    mkdir -p "$work/bin" "$work/networks"
    export CONTAINERS_CONF=$work/containers.conf CONTAINERS_STORAGE_CONF=$work/storage.conf BUILDAH_ISOLATION=chroot
    export DOCKER_HOST=unix:///run/podman-test.sock PATH=$work/bin:$PATH
    printf '[storage]\ndriver = "overlay"\ngraphroot = "%s"\nrunroot = "/run/containers"\n' "$work/images" >"$work/storage.conf"
    cat >"$work/containers.conf" <<CONF
[containers]
cgroups = "disabled"
pids_limit = 0
default_ulimits = ["nofile=4096:4096", "nproc=4096:4096"]
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
runtime = "crun"
[network]
network_backend = "netavark"
network_config_dir = "$work/networks"
CONF
    cat >"$work/bin/docker" <<'DOCKER'
#!/bin/sh
[ "$1" = compose ] || exec podman "$@"
shift
exec timeout 200 docker-compose "$@"
DOCKER
    chmod +x "$work/bin/docker"
    podman system service --time 0 "$DOCKER_HOST" 2>"$work/podman.log" &
    podman_pid=$!
    within 20 "podman listens" test -S "${DOCKER_HOST#unix://}"
    tar -C "$BASE" -c . | podman import --quiet - "localhost/$(sed -n 's/^ARG BASE=//p' deploy/container/Containerfile)"
}

stop_containers() { # the test's exit status, if it has ended
    local status=${1:-0} container
    [ -n "$podman_pid" ] || return 0

    if [ "$status" -ne 0 ]; then
        for container in $(podman ps --all --format '{{.Names}}'); do
            echo "The log of $container:"
            podman logs --tail 100 "$container" || true
        done >&2
    fi

    podman rm --all --force --time 0 >/dev/null 2>&1 || podman rm --all --force --time 0 >/dev/null || true
    kill "$podman_pid" || true
    wait "$podman_pid" || true
    podman_pid=
    umount --lazy "$work/images/overlay" 2>/dev/null || true
}

container_of() { podman ps --all --quiet --filter "label=com.docker.compose.service=$1"; }
# Without systemd, podman does not run health checks automatically.
is_healthy() { podman healthcheck run "$(container_of "$1")"; }
is_unhealthy() { [ "$(is_healthy "$1")" = unhealthy ]; }

relayed_load() {
    "$program" load --relay --server '[fd00:547::1:a]:547' --server '[fd00:547::1:b]:547' --link-address 2001:db8:1::1 \
        --clients 100 --duration 3s --output json | jq -e '.passed and .clients_bound == 100'
}

inside() { podman exec "$(container_of "$1")" bash -ec "$2"; }

# A certificate is renewed halfway through its lifetime, so this needs one that lasts seconds.
renews_certificate() { # site directory
    local run=(podman run --rm --network leasehold -v "$1:/etc/leasehold" localhost/leasehold)
    local cert=$1/machines/fe-b/frontend/cert.pem token
    check "the certificate from init renews" inside fe-b "leasehold doctor | grep 'frontend/fe-b .*renews automatically'"
    # A running frontend would check only after a minute.
    podman stop "$(container_of fe-b)" >/dev/null
    token=$("${run[@]}" token create --role frontend --name fe-b --cert-lifetime 40s)
    check "fe-b joins again" "${run[@]}" join "$token" --dir /etc/leasehold/machines/fe-b
    cp "$cert" "$work/joined.pem"
    podman start "$(container_of fe-b)" >/dev/null
    within 90 "fe-b renews its certificate" bash -c "! cmp '$cert' '$work/joined.pem'"
}

part_container() {
    local here=$work/clone name
    mkdir -p "$here"
    cp -r --parents .dockerignore Makefile scripts/package/image.sh deploy/container/{Containerfile,compose.yaml,ready.sh} "$here"
    cp -r "$DIST" "$here/dist"
    # Keep the markers out of the real /dev/shm.
    mount -t tmpfs none /dev/shm
    start_podman
    page here getting-started Containers 1
    check "the saved image loads" podman load --input "$here"/dist/leasehold-*-image.tar
    within 60 "fe-a is unhealthy without a network configuration" is_unhealthy fe-a
    here=$here/deploy/container page here getting-started Containers 2
    for name in store-1 store-2 store-3 fe-a fe-b; do within 60 "$name is healthy" is_healthy $name; done
    check "100 clients behind a relay get leases" relayed_load
    within 30 "the store nodes take backups" inside store-1 "ls /var/lib/leasehold-backups/store-{1,2,3}_*.backup"
    check "both journals' markers are outside the containers" test "$(find /dev/shm -name 'leasehold-*' | wc -l)" = 2
    check "the log needs no journald" bash -c "podman logs $(container_of store-1) 2>&1 | grep store_up"
    podman stop "$(container_of fe-a)" "$(container_of store-1)" >/dev/null
    check "fe-a has stopped cleanly" test "$(podman inspect --format '{{.State.ExitCode}}' "$(container_of fe-a)")" = 0
    check "100 more get leases without fe-a and store-1" relayed_load
    renews_certificate "$here/deploy/container/site"
}
