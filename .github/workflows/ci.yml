name: CI

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      image: rust:1.95-bookworm
      # The tests mount file systems, create namespaces, and need killed processes to be reaped.
      options: --privileged --init
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: actions/cache@v5
        with:
          path: ~/.cache/milena/build
          key: build-rust-1.95-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
          restore-keys: build-rust-1.95-
      - run: .ci/run
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v6
        with:
          name: test-logs
          path: target/test-logs
