# Runs what every change must pass. The slow tests run on every push to main, and when the release workflow calls this
# one with `release: true`.
name: test

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
    inputs:
      release: {type: boolean, default: false}

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  # Warnings are errors, so the lints of a newer toolchain could fail an unchanged commit.
  RUSTUP_TOOLCHAIN: 1.100.1
  # Incremental build data would not fit in the cache.
  CARGO_INCREMENTAL: "0"
  # A test whose program is missing fails instead of being skipped.
  HOLDFAST_REQUIRE_CLIENTS: "1"
  HOLDFAST_REQUIRE_FUSE: "1"

jobs:
  test:
    runs-on: ubuntu-24.04
    # The tests install Debian packages, mount FUSE file systems and create namespaces.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size 6g
    steps:
      - uses: actions/checkout@v5
        with: {persist-credentials: false}
      - run: git config --global --add safe.directory "$PWD"
      - uses: mamba-org/setup-micromamba@v2
        with: {micromamba-binary-path: /usr/local/bin/micromamba, init-shell: none}
      - uses: actions/setup-node@v5
        with: {node-version: 26}
      - uses: actions/cache@v4
        with:
          path: |
            ~/.cache/holdfast
            /usr/local/cargo/registry
          key: test-${{ env.RUSTUP_TOOLCHAIN }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt --no-self-update
      - run: .ci/run
      - run: deploy/with-prebuilt .ci/check-dependencies advisories

  slow:
    if: inputs.release || (github.event_name == 'push' && github.ref == 'refs/heads/main')
    strategy:
      fail-fast: false
      matrix:
        target: [test-all, test-upgrade]
    runs-on: ubuntu-24.04
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --shm-size 6g
    steps:
      # The upgrade test builds an earlier commit.
      - uses: actions/checkout@v5
        with: {persist-credentials: false, fetch-depth: 0}
      - run: git config --global --add safe.directory "$PWD"
      - uses: mamba-org/setup-micromamba@v2
        with: {micromamba-binary-path: /usr/local/bin/micromamba, init-shell: none}
      - uses: actions/setup-node@v5
        with: {node-version: 26}
      - uses: actions/setup-java@v5
        with: {distribution: temurin, java-version: 25}
      - name: Install Maven 3.10 with Debian's older Maven
        if: matrix.target == 'test-all'
        working-directory: /tmp
        env: {MAVEN_VERSION: 3.10.3}
        run: |
          apt-get update -qq
          apt-get install -y -qq --no-install-recommends maven
          mvn --batch-mode --quiet --strict-checksums org.apache.maven.plugins:maven-dependency-plugin:3.11.0:unpack \
            -DoutputDirectory=/opt -Dartifact="org.apache.maven:apache-maven:$MAVEN_VERSION:tar.gz:bin"
          echo "/opt/apache-maven-$MAVEN_VERSION/bin" >> "$GITHUB_PATH"
      - uses: actions/cache/restore@v4
        with:
          path: |
            ~/.cache/holdfast
            /usr/local/cargo/registry
          key: test-${{ env.RUSTUP_TOOLCHAIN }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --no-self-update
      - if: matrix.target == 'test-all'
        run: make test-all
      - name: Upgrade from the last release in the changelog
        if: matrix.target == 'test-upgrade'
        run: |
          commit=$(grep -m1 -oP '^Commit .\K[0-9a-f]{7,}' CHANGELOG.md)
          make test-upgrade FROM="$commit"
