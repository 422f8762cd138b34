# Runs .ci/run for every pull request, and .ci/run --full once a week.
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
    timeout-minutes: 90
    container:
      image: rust:1.95-bookworm
      # The tests create namespaces and mounts, and expect orphans to be reaped.
      options: --privileged --init
    env:
      RUMORD_CI_CACHE: /var/cache/rumord-ci
      LEVEL: ${{ github.event_name == 'schedule' && '--full' || '' }}
    steps:
      - uses: actions/checkout@v4
        with:
          # The compatibility checks build the released commits.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory '*'
      - run: rustup component add clippy rustfmt
      - uses: mamba-org/setup-micromamba@v2
      - uses: actions/cache@v4
        with:
          path: |
            ${{ env.RUMORD_CI_CACHE }}
            /usr/local/cargo/registry
          key: ci${{ env.LEVEL }}/${{ hashFiles('Cargo.*', '.ci/*', '.github/workflows/ci.yml') }}
          restore-keys: ci${{ env.LEVEL }}/
      - run: .ci/run ${{ env.LEVEL }}
