name: Prepare
description: Installs what `cargo xtask` does not install itself, and restores its cache.
inputs:
  rust:
    description: The version of Rust.
    default: "1.95"
runs:
  using: composite
  steps:
    - uses: dtolnay/rust-toolchain@master
      with:
        toolchain: ${{ inputs.rust }}
        components: clippy, rustfmt
    # Older versions of cargo reject the `include` line, which only plain cargo needs.
    - if: inputs.rust < 1.94
      shell: bash
      run: sed -i '/^include = /d' .cargo/config.toml
    - uses: actions/setup-go@v5
      with:
        go-version: stable
        cache: false
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    # Cache the artifacts that are slow to build and rarely change.
    - uses: actions/cache@v4
      with:
        path: |
          ~/.cache/flin/rocksdb
          ~/.cache/flin/prebuilt
          ~/.cache/flin/released
          ~/.cache/flin/bin
        key: flin-${{ runner.arch }}-${{ github.job }}-${{ hashFiles('Cargo.lock', 'releases.toml', 'e2e/nodeimage/versions.toml') }}
        restore-keys: flin-${{ runner.arch }}-
