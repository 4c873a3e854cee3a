name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/nightly.yml
    with:
      options: --release

  package:
    needs: test
    runs-on: ubuntu-24.04
    # A binary needs a C library that is at least as new as the one it was built with.
    container: rust:1.95-bookworm
    timeout-minutes: 120
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: cargo xtask package
      # Upload the images, which a maintainer copies to a registry (docs/internals/releasing.md).
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: target/dist
          if-no-files-found: error
      - uses: softprops/action-gh-release@v2
        with:
          draft: true
          fail_on_unmatched_files: true
          files: |
            target/dist/*.tgz
            target/dist/bin/*
            target/dist/sbom/*
