# Runs .ci/run for every pull request, and .ci/run --full once a week. Two more jobs test macOS and
# Windows.
name: ci

on:
  pull_request:
  # Pull requests start from the cache of this branch.
  push:
    branches: [main]
  schedule:
    - cron: "17 3 * * 1"

permissions:
  contents: read

concurrency:
  group: ci-${{ github.event_name }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  check:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      # The tests create namespaces and mounts, and expect orphans to be reaped.
      options: --privileged --init
    env:
      RUMORD_CI_CACHE: /var/cache/rumord-ci
    steps:
      - uses: actions/checkout@v4
        with:
          # The compatibility checks build the last release.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory '*'
      - run: rustup component add clippy rustfmt
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/cache/restore@v4
        id: cache
        with:
          path: ${{ env.RUMORD_CI_CACHE }}
          key: ci/${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: ci/
      - run: .ci/run ${{ github.event_name == 'schedule' && '--full' || '' }}
        timeout-minutes: ${{ github.event_name == 'schedule' && 180 || 90 }}
      # The builds of a failed run help the next one too.
      - uses: actions/cache/save@v4
        if: ${{ !cancelled() && github.event_name != 'pull_request' }}
        with:
          path: ${{ env.RUMORD_CI_CACHE }}
          key: ${{ steps.cache.outputs.cache-primary-key }}

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup default 1.100
      # This is the README's command.
      - run: cargo test --all-features --no-fail-fast

  windows:
    runs-on: windows-2025
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      - run: rustup default 1.100
      - run: cargo test --locked --package rumord-portable
