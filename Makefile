# make demo · make test · make test-all · make verify (never writes) · make fix · make release · make bench
# make campaign BUDGET=3600 · make crash-points · make mutants · make test-upgrade FROM=COMMIT · make test-backends
#
# Every target installs the system packages it needs (see deploy/install-build-deps), so a fresh Debian machine needs
# only rustup's stable toolchain. With micromamba on PATH, RocksDB is downloaded instead of compiled.

CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/holdfast
export CARGO_TARGET_DIR ?= $(CACHE)/target
# One virtual environment for the Python tools that tests and benchmarks use.
export HOLDFAST_VENV ?= $(CACHE)/venv
# Tests that could not run on this machine write their names here; the last lines of make test show them.
export HOLDFAST_SKIP_REPORT ?= $(CARGO_TARGET_DIR)/skipped-tests

CARGO ?= cargo
PREBUILT = deploy/with-prebuilt
BUILD_RELEASE = deploy/with-compiled-rocksdb $(CARGO) build --release --locked --package node --bin holdfast
DEMO_ARGS ?=
MUTANTS = "$(HOLDFAST_VENV)/bin/python" cluster-tests/mutants/run.py

# A campaign ends when it has come to this, and fails if it has not after so many seconds.
KILLS ?= 1000
CUTS ?= 200
REQUESTS ?= 1000000
BUDGET ?= 3600
# Clusters whose leaders are killed side by side: enough to keep two cores busy while some wait for an election.
LANES ?= 4
# Its nodes lie in memory where there is room: a kill takes nothing that was written, and what a power cut takes is
# decided above the disk.
IN_MEMORY = $(shell df --output=avail /dev/shm 2>/dev/null | awk 'NR == 2 && $$1 > 8000000 { print "/dev/shm" }')

.PHONY: help build-deps test-deps bench-deps demo release optimized test test-all verify fix test-upgrade test-backends bench campaign crash-points mutants

help:
	@sed -n '1,5p' Makefile

build-deps:
	@deploy/install-build-deps build

test-deps: build-deps
	@deploy/install-build-deps test

bench-deps: build-deps
	@deploy/install-build-deps bench

# A binary to ship: RocksDB is linked statically.
release: build-deps
	@ROCKSDB_STATIC=1 $(BUILD_RELEASE)

# A release build for this machine, which may load a prebuilt RocksDB. Silent, because `make demo` owns standard output.
optimized: build-deps
	@$(PREBUILT) $(BUILD_RELEASE)

# Starts three nodes on ./demo-data; Ctrl-C stops it, a second run finds its data again.
demo: optimized
	@exec "$(CARGO_TARGET_DIR)/release/holdfast" demo $(DEMO_ARGS)

define run-tests
	@mkdir -p "$(dir $(HOLDFAST_SKIP_REPORT))" && : > "$(HOLDFAST_SKIP_REPORT)"
	CARGO="$(CARGO)" $(PREBUILT) deploy/run-tests $(1)
	"$(HOLDFAST_VENV)/bin/python" docs/reference/blob_reader.py --self-test node/crypto/tests/golden
	$(MUTANTS) check
	@deploy/report-skipped-tests "$(HOLDFAST_SKIP_REPORT)"
endef

# Unit and in-process tests, and a smoke test of real processes.
test: test-deps
	$(call run-tests,quick)

# Every test: also fault injection, deployments, third-party clients and the test tools' own tests.
test-all: test-deps
	@deploy/install-venv "$(HOLDFAST_VENV)-data" deploy/data-clients.txt
	$(call run-tests,all)

# Nodes of an earlier commit and of this one in one cluster, there and back. Without FROM: the commit of the main branch
# on which this checkout builds. A binary of 0.1.0 does not know where a prebuilt RocksDB is, so it is told.
test-upgrade: test-deps
	@$(PREBUILT) sh -c 'LD_LIBRARY_PATH=$$ROCKSDB_LIB_DIR exec deploy/test-upgrade $(FROM)'

# Every crash point in every mode, or those that POINTS names: p5,r1:partition.
crash-points: test-deps
	$(PREBUILT) $(CARGO) build --locked --workspace --bins --test house
	HOLDFAST_CRASH_POINTS="$(or $(POINTS),all)" $(PREBUILT) $(CARGO) test --locked --workspace --test crash_points

# Every planted bug must be caught by its test.
mutants: test-deps
	binary=$$(CARGO="$(CARGO)" $(PREBUILT) $(MUTANTS) build) && $(MUTANTS) judge "$$binary"

# The conformance suite and a cluster against garage and moto; writes the matrix of docs/reference/backends.md.
test-backends: test-deps
	@HOLDFAST_TOOLS="$(CACHE)/tools" $(PREBUILT) deploy/test-backends

verify: test-deps
	@deploy/install-venv "$(HOLDFAST_VENV)-lint" deploy/lint-tools.txt
	deploy/lint-scripts "$(HOLDFAST_VENV)-lint"
	$(CARGO) fmt --all --check
	$(PREBUILT) $(CARGO) clippy --locked --workspace --all-targets -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(PREBUILT) $(CARGO) doc --locked --workspace --no-deps --quiet
	$(PREBUILT) $(CARGO) test --locked --workspace --test house --quiet

fix: build-deps
	$(PREBUILT) $(CARGO) clippy --workspace --all-targets --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all
	UPDATE_REFERENCE=1 $(PREBUILT) $(CARGO) test --workspace --lib --quiet reference_page

# Clusters of the release build under faults of all kinds, every answer judged; the report in target/campaign is
# written anew every minute. A seed that has found something: HOLDFAST_SEED=… make campaign.
#
# One test is built beside the binaries: without any, dependencies have other features and are compiled once more.
campaign: test-deps optimized
	$(PREBUILT) $(CARGO) build --locked --workspace --bins --examples --test house
	TMPDIR="$(or $(IN_MEMORY),$(TMPDIR),/tmp)" HOLDFAST_BINARY="$(CARGO_TARGET_DIR)/release/holdfast" \
		HOLDFAST_KILLS=$(KILLS) HOLDFAST_POWER_CUTS=$(CUTS) HOLDFAST_REQUESTS=$(REQUESTS) HOLDFAST_BUDGET=$(BUDGET) \
		HOLDFAST_LANES=$(LANES) HOLDFAST_REPORTS="$(CARGO_TARGET_DIR)/campaign" HOLDFAST_REQUIRE_FUSE=1 \
		$(PREBUILT) $(CARGO) test --locked --workspace --test campaign -- --nocapture

# Side by side with nginx, in one run; the report goes to target/bench.
bench: bench-deps optimized
	$(PREBUILT) deploy/with-compiled-rocksdb $(CARGO) build --release --locked --package node --package raft --bin holdfast --bin raft-state-size
	$(CARGO) build --release --locked --package cluster-tests-bench --package cluster-tests-powercut
	"$(CARGO_TARGET_DIR)/release/holdfast-bench" suite --holdfast "$(CARGO_TARGET_DIR)/release/holdfast" --state-size "$(CARGO_TARGET_DIR)/release/raft-state-size" --out "$(CARGO_TARGET_DIR)/bench" $(BENCH_ARGS)
