# Builds the files to publish. RELEASING.md has the steps before and after.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  # The checkout belongs to another user than the container's root.
  GIT_CONFIG_COUNT: 1
  GIT_CONFIG_KEY_0: safe.directory
  GIT_CONFIG_VALUE_0: "*"

jobs:
  packages:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: make dist
        env:
          TAG: ${{ github.ref_name }}
      - uses: actions/upload-artifact@v4
        with:
          name: leasehold-${{ github.ref_name }}
          path: dist
          if-no-files-found: error
