# Lets relays on other machines reach the frontends, which Docker otherwise prevents. Needs Docker Engine 28 or later.
networks:
  default:
    driver_opts: {com.docker.network.bridge.gateway_mode_ipv6: routed}

# In routed mode, a port is opened on the container's own address, and not on the machine's.
x-frontend: &frontend
  ports: [{target: 547, protocol: udp, host_ip: "::"}]

services:
  fe-a: *frontend
  fe-b: *frontend
