name: Pull request

on:
  pull_request:
  push:
    branches: [main]

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

permissions:
  contents: read

defaults:
  run:
    # Run as root, so that `cargo xtask` can install missing packages and tests can create networks
    # and disks.
    shell: sudo --preserve-env --preserve-env=PATH,HOME bash -e {0}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build earlier releases from their commits, so they need the full
          # history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: cargo xtask test
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: |
            ~/.cache/flin/log
