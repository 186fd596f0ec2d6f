# Three store nodes and two frontends on one machine. See docs/getting-started.md to create the `site` directory.
x-node: &node
  image: localhost/leasehold
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: [no-new-privileges]
  # Allow time for a frontend to return its ranges.
  stop_grace_period: 60s

x-store: &store
  <<: *node
  command: [store, -c, /etc/leasehold/store.toml]
  healthcheck: {test: [CMD, leasehold-ready, "9547"], interval: 10s, timeout: 5s, start_period: 60s}

x-frontend: &frontend
  <<: *node
  command: [frontend, -c, /etc/leasehold/frontend.toml]
  # Stop the frontends first, while the store is still reachable.
  depends_on: [store-1, store-2, store-3]
  # Allow binding to port 547 without root or capabilities.
  sysctls: [net.ipv4.ip_unprivileged_port_start=547]
  tmpfs: ["/run/leasehold-frontend:mode=1777"]
  healthcheck: {test: [CMD, leasehold-ready, "9548"], interval: 10s, timeout: 5s, start_period: 60s}

x-volumes:
  # Each store node rotates only its own files.
  backups: &backups "backups:/var/lib/leasehold-backups"
  # The journal's marker must be in memory and outlive the container, whose own /dev/shm is emptied by a restart.
  marker: &marker "/dev/shm:/dev/shm"

# /etc/leasehold is writable so that the nodes can save their renewed certificates.
services:
  store-1:
    <<: *store
    volumes: ["./site/machines/store-1:/etc/leasehold", "store-1:/var/lib/leasehold-store", *backups]
  store-2:
    <<: *store
    volumes: ["./site/machines/store-2:/etc/leasehold", "store-2:/var/lib/leasehold-store", *backups]
  store-3:
    <<: *store
    volumes: ["./site/machines/store-3:/etc/leasehold", "store-3:/var/lib/leasehold-store", *backups]
  fe-a:
    <<: *frontend
    volumes: ["./site/machines/fe-a:/etc/leasehold", "fe-a:/var/lib/leasehold-frontend", *marker]
    # Point relays at this address.
    networks: {default: {ipv6_address: "fd00:547::1:a"}}
  fe-b:
    <<: *frontend
    volumes: ["./site/machines/fe-b:/etc/leasehold", "fe-b:/var/lib/leasehold-frontend", *marker]
    # Point relays at this address.
    networks: {default: {ipv6_address: "fd00:547::1:b"}}

networks:
  default:
    name: leasehold
    enable_ipv6: true
    ipam: {config: [{subnet: "fd00:547::/64"}]}

volumes: {store-1: {}, store-2: {}, store-3: {}, fe-a: {}, fe-b: {}, backups: {}}
