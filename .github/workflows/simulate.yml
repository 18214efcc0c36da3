# Simulates new seeds every night. A failure prints the seed and a shortened history.
name: simulate

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  simulate:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    # The simulated disks are in shared memory.
    container:
      image: rust:1.100-bookworm
      options: --init --shm-size 6g
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: git config --global --add safe.directory "$PWD"
      - uses: mamba-org/setup-micromamba@v2
        with: {micromamba-binary-path: /usr/local/bin/micromamba, init-shell: none}
      - run: make simulate MINUTES=60
        env: {HOLDFAST_SIM_SHRINK_SECONDS: "900"}
