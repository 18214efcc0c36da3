# make demo · make test · make test-all · make verify (never writes) · make fix · make release · make bench
# make book · make deb · make tarball · make test-deploy · make test-install · make screenshot · make fuzz FUZZ_SECONDS=120 · make check-api FROM=COMMIT
# make campaign BUDGET=3600 · make crash-points · make mutants · make test-upgrade FROM=COMMIT · make test-backends
#
# Every target installs the system packages it needs (see deploy/install-build-deps), so a fresh Debian machine needs
# only rustup's stable toolchain. With micromamba on PATH, RocksDB is downloaded instead of compiled.

CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/holdfast
export CARGO_TARGET_DIR ?= $(CACHE)/target
# One virtual environment for the Python tools that tests and benchmarks use.
export HOLDFAST_VENV ?= $(CACHE)/venv
# Tests that are skipped on this machine write their names here. `make test` prints them at the end.
export HOLDFAST_SKIP_REPORT ?= $(CARGO_TARGET_DIR)/skipped-tests

CARGO ?= cargo
PREBUILT = deploy/with-prebuilt
BUILD_RELEASE = deploy/with-compiled-rocksdb $(CARGO) build --release --locked --package node --bin holdfast
DEMO_ARGS ?=
MUTANTS = "$(HOLDFAST_VENV)/bin/python" cluster-tests/mutants/run.py

# A campaign ends when it reaches these counts, and fails if that takes more than BUDGET seconds.
KILLS ?= 1000
CUTS ?= 200
REQUESTS ?= 1000000
BUDGET ?= 3600
# Number of clusters whose leaders are killed in parallel: enough to keep two cores busy while some hold elections.
LANES ?= 4
# NODE_DISKS=1 runs the campaign on node disks, beside backups, lifecycle expiry, key rotation and rebalancing.
CAMPAIGN_TEST = $(if $(NODE_DISKS),jobs_on_node_disks,a_campaign_of_all_faults)
# Campaign nodes keep their data in /dev/shm if it has enough free space. This does not weaken the test: a kill loses no
# written data, and power cuts are simulated above the disk.
IN_MEMORY = $(shell df --output=avail /dev/shm 2>/dev/null | awk 'NR == 2 && $$1 > 8000000 { print "/dev/shm" }')

.PHONY: help build-deps test-deps bench-deps demo release optimized test test-all verify fix test-upgrade test-backends bench campaign crash-points mutants

help:
	@sed -n '1,6p' Makefile

build-deps:
	@deploy/install-build-deps build

test-deps: build-deps
	@deploy/install-build-deps test

bench-deps: build-deps
	@deploy/install-build-deps bench

# A binary to ship: RocksDB is linked statically.
release: build-deps
	@ROCKSDB_STATIC=1 $(BUILD_RELEASE)

.PHONY: deb tarball test-deploy test-install
deb test-deploy: export HOLDFAST_TOOLS = $(CACHE)/tools
WITH_TOOLS = CARGO="$(CARGO)" PATH="$(HOLDFAST_TOOLS)/cargo-deb/bin:$(HOLDFAST_TOOLS)/helm/bin:$$PATH"

# The Debian package, and a tarball with an install script. See docs/guides/install.md.
deb: release
	@$(WITH_TOOLS) deploy/install-build-deps deb
	@$(WITH_TOOLS) deploy/package/build "$(CARGO_TARGET_DIR)/release/holdfast" "$(CARGO_TARGET_DIR)/dist" deb

tarball: release
	@deploy/package/build "$(CARGO_TARGET_DIR)/release/holdfast" "$(CARGO_TARGET_DIR)/dist" tarball

# Installs, upgrades and purges packages of the debug binary in private namespaces, forms and restores a cluster of three
# machines there, checks the Helm chart, and runs the Nomad job.
test-deploy: build-deps
	@$(WITH_TOOLS) deploy/install-build-deps deb
	@$(WITH_TOOLS) deploy/install-build-deps deploy
	$(PREBUILT) $(CARGO) build --locked --workspace --bins --test house
	$(WITH_TOOLS) deploy/package/check "$(CARGO_TARGET_DIR)/debug/holdfast"
	$(WITH_TOOLS) deploy/check-chart "$(CARGO_TARGET_DIR)/debug/holdfast"
	$(PREBUILT) deploy/nomad/check "$(CARGO_TARGET_DIR)/debug/holdfast"

# Runs the release binary as it is shipped: the package and the image in an emulated machine, the chart on a Kubernetes API
# server, and the Nomad job. The newest package is the one that `deb` has just written. See CONTRIBUTING.md.
test-install: deb
	@deploy/install-build-deps guest
	$(PREBUILT) .ci/install/guest "$$(ls -t "$(CARGO_TARGET_DIR)"/dist/holdfast_*.deb | head -n 1)" "$(CARGO_TARGET_DIR)/release/holdfast"
	.ci/install/kubernetes "$(CARGO_TARGET_DIR)/release/holdfast"
	.ci/install/nomad "$(CARGO_TARGET_DIR)/release/holdfast"

# A release build for this machine, which may load a prebuilt RocksDB. Silent, because `make demo` owns standard output.
optimized: build-deps
	@$(PREBUILT) $(BUILD_RELEASE)

# Starts three nodes in ./demo-data. Ctrl-C stops them; the data is kept for the next run.
# The cargo command is that of deploy/run-tests, so the two share a build. Debug builds have test hooks, which stay off.
demo: build-deps
ifeq ($(OPTIMIZED),1)
	@echo "Building an optimized binary. The first build takes about half an hour on two cores." >&2
	@$(MAKE) --no-print-directory optimized
	@exec "$(CARGO_TARGET_DIR)/release/holdfast" demo $(DEMO_ARGS)
else
	@echo "Building a debug binary, which 'make test' reuses. Do not benchmark or deploy it." >&2
	@echo "For an optimized binary, run 'make demo OPTIMIZED=1', or 'make release' for one to install." >&2
	@$(PREBUILT) $(CARGO) build --locked --workspace --bins --test house
	@exec env -u HOLDFAST_TEST_HOOKS "$(CARGO_TARGET_DIR)/debug/holdfast" demo $(DEMO_ARGS)
endif

# Takes the README's screenshot of the console, after five minutes of load on a demo cluster.
.PHONY: screenshot
screenshot: test-deps optimized
	AWS_EC2_METADATA_DISABLED=true "$(HOLDFAST_VENV)/bin/python" -B cluster-tests/tests/clients/screenshot.py \
		"$(CARGO_TARGET_DIR)/release/holdfast" docs/images/console.png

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

# Every test: also fault injection, deployments, third-party clients and servers, and the test tools' own tests.
test-all: test-deps
	@deploy/install-venv "$(HOLDFAST_VENV)-data" deploy/data-clients.txt
	@deploy/install-build-deps oidc
	@deploy/install-build-deps brokers
	$(call run-tests,all)
	@if unshare --mount --net true 2>/dev/null && command -v micromamba >/dev/null; then $(MAKE) test-deploy; \
	else echo "skipped: make test-deploy, which needs root and micromamba"; fi

# Tests upgrade and downgrade in a cluster that mixes this commit with FROM (default: the main branch commit that this
# checkout is based on). LD_LIBRARY_PATH is set because a 0.1.0 binary cannot locate a prebuilt RocksDB.
test-upgrade: test-deps
	@$(PREBUILT) sh -c 'LD_LIBRARY_PATH=$$ROCKSDB_LIB_DIR exec deploy/test-upgrade $(FROM)'

# Fails if this checkout breaks the public Rust API of FROM, normally the last release. See CONTRIBUTING.md.
.PHONY: check-api
check-api: build-deps
	@CARGO="$(CARGO)" HOLDFAST_TOOLS="$(CACHE)/tools" $(PREBUILT) .ci/check-api $(FROM)

# Runs the combined test on new seeds for MINUTES. SEED=N MINUTES=0 replays one, and HISTORY="put:1 restore" a history.
# NODES=1 or NODES=3 selects the seeds with that many nodes.
.PHONY: test-combined
test-combined: build-deps
	HOLDFAST_NODES="$(NODES)" HOLDFAST_MINUTES="$(or $(MINUTES),20)" $(if $(SEED),HOLDFAST_SEED=$(SEED)) $(if $(HISTORY),HOLDFAST_HISTORY="$(HISTORY)") \
		$(PREBUILT) $(CARGO) test --locked --workspace --lib -- --ignored --nocapture combined::new_seeds

# Tests every crash point in every mode, or only those in POINTS, for example POINTS=p5,r1:partition.
crash-points: test-deps
	$(PREBUILT) $(CARGO) build --locked --workspace --bins --test house
	HOLDFAST_CRASH_POINTS="$(or $(POINTS),all)" $(PREBUILT) $(CARGO) test --locked --workspace --test crash_points

# Injects known bugs; each must be caught by its test.
mutants: test-deps
	binary=$$(CARGO="$(CARGO)" $(PREBUILT) $(MUTANTS) build) && $(MUTANTS) judge "$$binary"

# Runs each of FUZZ_TARGETS for FUZZ_SECONDS. The flags are those of `cargo fuzz --sanitizer none`, which stable Rust
# accepts. --target keeps them away from build scripts.
.PHONY: fuzz
FUZZ_SECONDS ?= 120
FUZZ_TARGETS ?= $(notdir $(wildcard cluster-tests/fuzz/seeds/*))
FUZZ_FEATURE = --features cluster-tests-fuzz/libfuzzer
FUZZ_FLAGS = -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
	$(addprefix -Cllvm-args=-sanitizer-coverage-,inline-8bit-counters pc-table trace-compares)
FUZZ_HOST = $(shell rustc --print host-tuple)
fuzz: build-deps
	RUSTFLAGS="$(FUZZ_FLAGS)" $(CARGO) build --locked --profile fuzz --target $(FUZZ_HOST) --package cluster-tests-fuzz $(FUZZ_FEATURE)
	set -e; for target in $(FUZZ_TARGETS); do \
		corpus="$(CARGO_TARGET_DIR)/fuzz-corpus/$$target"; mkdir -p "$$corpus"; \
		"$(CARGO_TARGET_DIR)/$(FUZZ_HOST)/fuzz/$$target" -max_total_time=$(FUZZ_SECONDS) -timeout=10 \
			-dict=cluster-tests/fuzz/tokens.dict -artifact_prefix="$$corpus-" "$$corpus" cluster-tests/fuzz/seeds/$$target; \
	done

# Runs the conformance suite and a cluster against MinIO, Garage and moto, and updates the table in docs/reference/backends.md.
test-backends: test-deps
	@HOLDFAST_TOOLS="$(CACHE)/tools" $(PREBUILT) deploy/test-backends

# Builds the manual, and fails on mdBook warnings and dead links.
.PHONY: book
book:
	@CARGO="$(CARGO)" HOLDFAST_TOOLS="$(CACHE)/tools" deploy/install-build-deps book
	PATH="$(CACHE)/tools/mdbook/bin:$$PATH" python3 deploy/build_book.py "$(CARGO_TARGET_DIR)/book"

verify: test-deps
	@$(MAKE) --no-print-directory book
	@deploy/install-venv "$(HOLDFAST_VENV)-lint" deploy/lint-tools.txt
	deploy/lint-scripts "$(HOLDFAST_VENV)-lint"
	@deploy/install-build-deps lint
	deploy/lint-javascript/run "$(CACHE)/lint-javascript"
	CARGO="$(CARGO)" $(PREBUILT) .ci/check-dependencies licenses bans sources
	$(CARGO) fmt --all --check
	$(PREBUILT) $(CARGO) clippy --locked --workspace --all-targets $(FUZZ_FEATURE) -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(PREBUILT) $(CARGO) doc --locked --workspace --no-deps --quiet
	$(PREBUILT) $(CARGO) test --locked --workspace --test house --quiet

fix: build-deps
	$(PREBUILT) $(CARGO) clippy --workspace --all-targets $(FUZZ_FEATURE) --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all
	UPDATE_REFERENCE=1 $(PREBUILT) $(CARGO) test --workspace --lib --quiet reference_page

# Runs release-build clusters under all kinds of faults and checks every response. The report in target/campaign is
# updated every minute. To rerun a failing seed: HOLDFAST_SEED=… make campaign.
#
# One test target is built with the binaries. Otherwise the dependencies get different features and are recompiled.
campaign: test-deps optimized
	$(PREBUILT) $(CARGO) build --locked --workspace --bins --examples --test house
	TMPDIR="$(or $(IN_MEMORY),$(TMPDIR),/tmp)" HOLDFAST_BINARY="$(CARGO_TARGET_DIR)/release/holdfast" \
		HOLDFAST_KILLS=$(KILLS) HOLDFAST_POWER_CUTS=$(CUTS) HOLDFAST_REQUESTS=$(REQUESTS) HOLDFAST_BUDGET=$(BUDGET) \
		HOLDFAST_LANES=$(LANES) HOLDFAST_REPORTS="$(CARGO_TARGET_DIR)/campaign" HOLDFAST_REQUIRE_FUSE=1 \
		$(PREBUILT) $(CARGO) test --locked --workspace --test campaign -- --nocapture $(CAMPAIGN_TEST)

# Half-failed disks, links and machines on a cluster from `init`: whole rounds of all kinds, at least FAULTS in all.
FAULTS ?= 100
campaign-gray: REPORTS = campaign
campaign-gray: export HOLDFAST_REQUIRE_FUSE = 1
bench-stalls: REPORTS = bench
bench-stalls: FAULTS = 1
.PHONY: campaign-gray bench-stalls
campaign-gray bench-stalls: test-deps optimized
	$(PREBUILT) $(CARGO) build --locked --workspace --bins --test house
	HOLDFAST_BINARY="$(CARGO_TARGET_DIR)/release/holdfast" HOLDFAST_FAULTS=$(FAULTS) \
		HOLDFAST_REPORTS="$(CARGO_TARGET_DIR)/$(REPORTS)" \
		$(PREBUILT) $(CARGO) test --locked --workspace --test gray_failures -- --nocapture --ignored campaign

# Benchmarks Holdfast beside nginx, MinIO and SeaweedFS, and writes the reports to target/bench.
bench: bench-deps optimized $(if $(BENCH_ARGS),,bench-stalls)
	$(PREBUILT) deploy/with-compiled-rocksdb $(CARGO) build --release --locked --package node --package raft --bin holdfast --bin raft-state-size
	$(CARGO) build --release --locked --package cluster-tests-bench --package cluster-tests-powercut
	@$(MAKE) --no-print-directory bench-run

# The same with the binaries that are already built.
.PHONY: bench-run
BENCH_BINARY ?= $(CARGO_TARGET_DIR)/release/holdfast
bench-run:
	$(PREBUILT) "$(CARGO_TARGET_DIR)/release/holdfast-bench" suite --holdfast "$(BENCH_BINARY)" --state-size "$(CARGO_TARGET_DIR)/release/raft-state-size" --out "$(CARGO_TARGET_DIR)/bench" $(BENCH_ARGS)
