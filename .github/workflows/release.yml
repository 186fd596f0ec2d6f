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
      - name: Build the signed APT repository
        if: vars.APT_SIGNING_FINGERPRINT != ''
        run: |
          export GNUPGHOME=$(mktemp -d)
          trap 'gpgconf --kill gpg-agent; rm -rf "$GNUPGHOME"' EXIT
          scripts/build/setup.sh apt-repository
          printenv APT_SIGNING_KEY | gpg --batch --import
          make apt-repository
        env:
          GPG_KEY: ${{ vars.APT_SIGNING_FINGERPRINT }}
          # The secret key in ASCII armour, without a passphrase.
          APT_SIGNING_KEY: ${{ secrets.APT_SIGNING_KEY }}
      - uses: actions/upload-artifact@v4
        with:
          name: leasehold-${{ github.ref_name }}
          path: dist
          if-no-files-found: error

  # Docker is not available inside the container of the first job.
  image:
    needs: packages
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: leasehold-${{ github.ref_name }}
          path: dist
      - run: make image
      - run: sha256sum leasehold-*-image.tar >>SHA256SUMS
        working-directory: dist
      - uses: actions/upload-artifact@v4
        with:
          name: leasehold-${{ github.ref_name }}
          path: dist
          overwrite: true
