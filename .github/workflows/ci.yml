# The same checks as .ci/run.
name: CI

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

env:
  # The checkout belongs to another user than the container's root.
  GIT_CONFIG_COUNT: 1
  GIT_CONFIG_KEY_0: safe.directory
  GIT_CONFIG_VALUE_0: "*"

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
      # The tests need IPv6, namespaces, loop devices, and a /dev/shm that can hold clusters.
      options: >-
        --privileged --init --tmpfs /dev/shm:rw,exec,size=8g
        --sysctl net.ipv6.conf.all.disable_ipv6=0
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - run: make --keep-going test lint test-system
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: target/test-logs
