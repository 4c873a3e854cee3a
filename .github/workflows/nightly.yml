name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  workflow_call:
    inputs:
      options:
        description: More options for `cargo xtask test --long`.
        type: string

permissions:
  contents: read

defaults:
  run:
    # Run as root, so that `cargo xtask` can install missing packages and tests can create networks
    # and disks.
    shell: sudo --preserve-env --preserve-env=PATH,HOME bash -e {0}

jobs:
  long:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
        with:
          # The upgrade tests build earlier releases from their commits, so they need the full
          # history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: cargo xtask test --long --restart ${{ inputs.options }}
      - uses: actions/upload-artifact@v4
        if: failure()
        with:
          name: logs
          path: |
            ~/.cache/flin/log
            testing/fuzz/crashes
            testing/sim/seeds.txt

  oldest-rust:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
        with:
          # Matches `rust-version` in Cargo.toml.
          rust: "1.89"
      - run: cargo xtask test --only unit-tests
