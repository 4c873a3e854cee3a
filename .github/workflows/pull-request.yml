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
    # As root, `cargo xtask` installs missing packages, and tests can make networks and disks.
    shell: sudo --preserve-env --preserve-env=PATH,HOME bash -e {0}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          # Upgrades are tested with releases, which are built from their commits.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: cargo xtask test --deny-skips
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: |
            ~/.cache/flin/log
