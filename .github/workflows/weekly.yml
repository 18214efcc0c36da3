# Checks every week that the tests catch the known bugs, and fuzzes the parsers.
name: weekly

on:
  schedule:
    - cron: "43 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  weekly:
    strategy:
      fail-fast: false
      matrix:
        target: [mutants, mutants-simulated, fuzz]
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # Power cuts need FUSE, and the simulated disks are in shared memory.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size 6g
    env:
      CARGO_TARGET_DIR: /tmp/target
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: git config --global --add safe.directory "$PWD"
      - uses: mamba-org/setup-micromamba@v2
        with: {micromamba-binary-path: /usr/local/bin/micromamba, init-shell: none}
      - run: make ${{ matrix.target }}
      - if: failure() && matrix.target == 'fuzz'
        uses: actions/upload-artifact@v4
        with: {name: fuzz-corpus, path: /tmp/target/fuzz-corpus}
