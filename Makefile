# `make help` prints the ## comment of each target, under the ##@ heading above it.
#
# Every target installs the system packages it needs (see deploy/install-build-deps), so a fresh Debian machine needs
# only Rust 1.100 to build. CONTRIBUTING.md lists what the tests and checks also need. With micromamba on PATH, a
# missing Python is downloaded, and RocksDB is downloaded instead of compiled.

CACHE := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/holdfast
export CARGO_TARGET_DIR ?= $(CACHE)/target
# One virtual environment for the Python tools that tests and benchmarks use.
export HOLDFAST_VENV ?= $(CACHE)/venv
# Tests that are skipped on this machine write their names here. `make test` prints them at the end.
export HOLDFAST_SKIP_REPORT ?= $(CARGO_TARGET_DIR)/skipped-tests

export CARGO ?= cargo
PREBUILT = deploy/with-prebuilt
RELEASE_BINARY = --release --locked --package node --bin holdfast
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

.PHONY: help build-deps test-deps slow-deps bench-deps demo release optimized test test-all verify fix test-upgrade test-backends bench campaign crash-points mutants

##@ Start

help: ## List the targets
	@awk -F ':.*## ' '/^##@ / { printf "%s%s\n", gap, substr($$0, 5); gap = "\n" } \
		/^[a-z-]+:.*## / { printf "  %-18s %s\n", $$1, $$2 }' Makefile

# Starts three nodes in ./demo-data. Ctrl-C stops them; the data is kept for the next run.
# Debug builds have test hooks, which stay off.
demo: build-deps ## Start three nodes with a web console (OPTIMIZED=1, DEMO_ARGS)
ifeq ($(OPTIMIZED),1)
	@echo "Building an optimized binary. The first build takes about half an hour on two cores." >&2
	@$(MAKE) --no-print-directory optimized
	@exec "$(CARGO_TARGET_DIR)/release/holdfast" demo $(DEMO_ARGS)
else
	@echo "Building a debug binary, which 'make test' reuses. Do not benchmark or deploy it." >&2
	@echo "For an optimized binary, run 'make demo OPTIMIZED=1', or 'make release' for one to install." >&2
	@$(PREBUILT) .ci/build-debug
	@exec env -u HOLDFAST_TEST_HOOKS "$(CARGO_TARGET_DIR)/debug/holdfast" demo $(DEMO_ARGS)
endif

##@ Build

# The machines that run the binary may lack the libstdc++ of this compiler. The RocksDB bindings always ask for the shared
# library, so the linker first gets a directory that has only the archive.
STATIC_LIBRARIES = $(CARGO_TARGET_DIR)/static-libraries
release: build-deps ## Build a binary to ship, with RocksDB and libstdc++ linked statically
	@install -D -t "$(STATIC_LIBRARIES)" "$$($(CXX) -print-file-name=libstdc++.a)"
	@ROCKSDB_STATIC=1 deploy/with-compiled-rocksdb $(CARGO) rustc $(RELEASE_BINARY) -- -L "native=$(STATIC_LIBRARIES)"

.PHONY: deb tarball test-deploy test-install
deb test-deploy: export HOLDFAST_TOOLS = $(CACHE)/tools
WITH_TOOLS = PATH="$(HOLDFAST_TOOLS)/cargo-deb/bin:$(HOLDFAST_TOOLS)/helm/bin:$$PATH"

# The Debian package, and a tarball with an install script. See docs/guides/install.md.
deb: release ## Build the Debian package
	@$(WITH_TOOLS) deploy/install-build-deps deb
	@$(WITH_TOOLS) deploy/package/build "$(CARGO_TARGET_DIR)/release/holdfast" "$(CARGO_TARGET_DIR)/dist" deb

tarball: release ## Build a tarball with an install script
	@deploy/package/build "$(CARGO_TARGET_DIR)/release/holdfast" "$(CARGO_TARGET_DIR)/dist" tarball

# A release build for this machine, which may load a prebuilt RocksDB. Silent, because `make demo` owns standard output.
optimized: build-deps ## Build an optimized binary for this machine
	@$(PREBUILT) deploy/with-compiled-rocksdb $(CARGO) build $(RELEASE_BINARY)

# Fast enough to try a change under load. Publish no figures from it, and do not ship it.
.PHONY: trial
trial: build-deps ## Build a less optimized binary in less time, as target/trial/holdfast
	@$(PREBUILT) $(CARGO) build --profile trial --locked --package node --bin holdfast

##@ Check and document

verify: ## Check formatting, lints, docs and dependencies; never writes
	@deploy/install-build-deps build lint
	@$(MAKE) --no-print-directory book
	@.ci/install-venv "$(HOLDFAST_VENV)-lint" .ci/requirements/lint-tools.txt
	.ci/lint-scripts "$(HOLDFAST_VENV)-lint"
	.ci/lint-javascript/run "$(CACHE)/lint-javascript"
	$(PREBUILT) .ci/check-dependencies licenses bans sources
	$(CARGO) fmt --all --check
	$(PREBUILT) $(CARGO) clippy --locked --workspace --all-targets $(FUZZ_FEATURE) -- -D warnings
	RUSTDOCFLAGS="-D warnings" $(PREBUILT) $(CARGO) doc --locked --workspace --no-deps --quiet
	$(PREBUILT) $(CARGO) test --locked --workspace --test house --quiet

fix: build-deps ## Apply formatting and lint fixes, and regenerate the reference pages
	$(PREBUILT) $(CARGO) clippy --workspace --all-targets $(FUZZ_FEATURE) --fix --allow-dirty --allow-staged
	$(CARGO) fmt --all
	UPDATE_REFERENCE=1 $(PREBUILT) $(CARGO) test --workspace --lib --quiet reference_page

.PHONY: book
book: ## Build the manual and the developers' book, and fail on warnings and dead links
	@HOLDFAST_TOOLS="$(CACHE)/tools" deploy/install-build-deps book
	PATH="$(CACHE)/tools/mdbook/bin:$$PATH" .ci/python .ci/build_book.py "$(CARGO_TARGET_DIR)/book"

# Takes the README's screenshot of the console, after a light load on three nodes with two local providers.
.PHONY: screenshot
screenshot: test-deps optimized ## Retake the README's screenshot
	@deploy/install-build-deps browser
	AWS_EC2_METADATA_DISABLED=true PYTHONPATH=cluster-tests/tests/clients/e2e \
		"$(HOLDFAST_VENV)/bin/python" -B cluster-tests/tests/clients/screenshot.py \
		"$(CARGO_TARGET_DIR)/release/holdfast" docs/images/console.png

##@ Test

define run-tests
	@mkdir -p "$(dir $(HOLDFAST_SKIP_REPORT))" && : > "$(HOLDFAST_SKIP_REPORT)"
	$(PREBUILT) .ci/run-tests $(1)
	@deploy/report-skipped-tests "$(HOLDFAST_SKIP_REPORT)"
endef

test: test-deps ## Run the unit and in-process tests, and a smoke test of real processes
	"$(HOLDFAST_VENV)/bin/python" docs/reference/blob_reader.py --self-test node/crypto/tests/golden
	$(MUTANTS) check
	$(call run-tests,quick)

.PHONY: test-guards
test-guards: guard-deps ## Run the slow tests of durability, consistency, access and released data that CI requires
	$(call run-tests,guards)

TEST_PARTS = slow nodes features clients faults disks tools
.PHONY: $(TEST_PARTS:%=test-%) client-deps broker-deps

test-all: ## Run test, the seven parts below and test-deploy; a failure does not stop the other parts
	@if unshare --mount --net true 2>/dev/null && command -v micromamba >/dev/null; then deploy=test-deploy; \
	else echo "skipped: make test-deploy, which needs root and micromamba"; fi; \
	$(MAKE) --no-print-directory --keep-going -j1 test $(TEST_PARTS:%=test-%) $$deploy

test-slow: ## Run the slow in-process and smoke tests, and the replays and restores of each release's data
test-nodes: ## Test the basics on one and three real processes
test-features: client-deps broker-deps ## Test each feature on real processes, beside real servers
test-clients: client-deps ## Test third-party clients, the console in a browser, the demo and the shipped files
test-faults: ## Kill, pause and partition nodes, and sample the crash points and the campaign
test-disks: ## Cut the power, and make disks and links fail, hang or slow down
test-tools: ## Test the test tools and the examples in doc comments
$(TEST_PARTS:%=test-%): test-%: slow-deps
	$(call run-tests,$*)

# Tests upgrade and downgrade in a cluster that mixes this commit with FROM (default: the main branch commit that this
# checkout is based on). OLDER (default: the second last release) founds an unfinalized cluster, and must be refused.
test-upgrade: test-deps ## Test a cluster that mixes this checkout with an earlier commit (FROM)
	@$(PREBUILT) deploy/test-upgrade $(FROM)

# Runs the conformance suite and a cluster against MinIO, Garage and moto, and updates the table in docs/reference/backends.md.
test-backends: slow-deps ## Test against MinIO, Garage and moto, and update the compatibility tables
	@HOLDFAST_TOOLS="$(CACHE)/tools" $(PREBUILT) deploy/test-backends

# Installs, upgrades and purges packages of the debug binary in private namespaces, forms and restores a cluster of three
# machines there, checks the Helm chart, and runs the Nomad job.
test-deploy: build-deps ## Test the packages, the Helm chart and the Nomad job with a debug binary
	@$(WITH_TOOLS) deploy/install-build-deps deb
	@$(WITH_TOOLS) deploy/install-build-deps deploy
	$(PREBUILT) .ci/build-debug
	$(WITH_TOOLS) .ci/install/package.d/check "$(CARGO_TARGET_DIR)/debug/holdfast"
	$(WITH_TOOLS) .ci/check-chart "$(CARGO_TARGET_DIR)/debug/holdfast"
	$(PREBUILT) .ci/install/nomad.d/check "$(CARGO_TARGET_DIR)/debug/holdfast"

# Runs the release binary as it is shipped: the package and the image in an emulated machine, the chart on a Kubernetes API
# server, and the Nomad job. The newest package is the one that `deb` has just written. See docs/dev/testing.md.
test-install: deb ## Test the release binary under systemd, Docker, Kubernetes and Nomad
	@deploy/install-build-deps guest
	$(PREBUILT) .ci/install/guest "$$(ls -t "$(CARGO_TARGET_DIR)"/dist/holdfast_*.deb | head -n 1)" "$(CARGO_TARGET_DIR)/release/holdfast"
	.ci/install/kubernetes "$(CARGO_TARGET_DIR)/release/holdfast"
	.ci/install/nomad "$(CARGO_TARGET_DIR)/release/holdfast"

##@ Search for bugs

# Runs the combined test on new seeds for MINUTES. SEED=N MINUTES=0 replays one, and HISTORY="put:1 restore" a history.
# NODES=1 or NODES=3 selects the stepped worlds with that many nodes, and WORLDS=stepped, timed or sites one kind of world.
NEW_SEEDS = HOLDFAST_NODES="$(NODES)" HOLDFAST_MINUTES="$(or $(MINUTES),20)" $(if $(SEED),HOLDFAST_SEED=$(SEED)) \
	$(if $(HISTORY),HOLDFAST_HISTORY="$(HISTORY)") $(if $(WORLDS),HOLDFAST_SIM_WORLDS=$(WORLDS)) \
	$(PREBUILT) $(CARGO) test --locked $(1) --lib -- --ignored --nocapture combined::new_seeds
.PHONY: simulate test-combined
simulate: build-deps ## Simulate random histories in virtual time (MINUTES, SEED, HISTORY, NODES, WORLDS)
	$(call NEW_SEEDS,--profile simulation --package node)

test-combined: build-deps ## Run random histories of all features on real threads (MINUTES, SEED, HISTORY, NODES)
	HOLDFAST_SIM_REAL=1 $(call NEW_SEEDS,--workspace)

# Tests every crash point in every mode, or only those in POINTS, for example POINTS=p5,r1:partition.
crash-points: test-deps ## Inject a failure at every crash point (POINTS)
	$(PREBUILT) .ci/build-debug --bins
	HOLDFAST_CRASH_POINTS="$(or $(POINTS),all)" $(PREBUILT) $(CARGO) test --locked --workspace --test crash_points

mutants: guard-deps ## Inject known bugs, which their tests must catch (BUGS)
	binary=$$($(PREBUILT) $(MUTANTS) build $(BUGS)) && $(MUTANTS) judge "$$binary" $(BUGS)

.PHONY: mutants-simulated
mutants-simulated: test-deps ## Inject known bugs, which random simulations must find (BUGS)
	binary=$$($(PREBUILT) $(MUTANTS) build-simulator) && $(MUTANTS) hunt "$$binary" $(BUGS)

# Runs each of FUZZ_TARGETS for FUZZ_SECONDS. The flags are those of `cargo fuzz --sanitizer none`, which stable Rust
# accepts. --target keeps them away from build scripts.
.PHONY: fuzz
FUZZ_SECONDS ?= 120
FUZZ_TARGETS ?= $(notdir $(wildcard cluster-tests/fuzz/seeds/*))
FUZZ_FEATURE = --features cluster-tests-fuzz/libfuzzer
FUZZ_FLAGS = -Cpasses=sancov-module -Cllvm-args=-sanitizer-coverage-level=4 \
	$(addprefix -Cllvm-args=-sanitizer-coverage-,inline-8bit-counters pc-table trace-compares)
FUZZ_HOST = $(shell rustc --print host-tuple)
fuzz: build-deps ## Fuzz the parsers (FUZZ_SECONDS, FUZZ_TARGETS)
	RUSTFLAGS="$(FUZZ_FLAGS)" $(CARGO) build --locked --profile fuzz --target $(FUZZ_HOST) --package cluster-tests-fuzz $(FUZZ_FEATURE)
	set -e; for target in $(FUZZ_TARGETS); do \
		corpus="$(CARGO_TARGET_DIR)/fuzz-corpus/$$target"; mkdir -p "$$corpus"; \
		"$(CARGO_TARGET_DIR)/$(FUZZ_HOST)/fuzz/$$target" -max_total_time=$(FUZZ_SECONDS) -timeout=10 \
			-dict=cluster-tests/fuzz/tokens.dict -artifact_prefix="$$corpus-" "$$corpus" cluster-tests/fuzz/seeds/$$target; \
	done

# Runs release-build clusters under all kinds of faults and checks every response. The report in target/campaign is
# updated every minute. To rerun a failing seed: HOLDFAST_SEED=… make campaign.
campaign: guard-deps optimized ## Check every response under kills and power cuts (KILLS, CUTS, REQUESTS, BUDGET, NODE_DISKS=1)
	$(PREBUILT) .ci/build-debug --bins --examples
	TMPDIR="$(or $(IN_MEMORY),$(TMPDIR),/tmp)" HOLDFAST_BINARY="$(CARGO_TARGET_DIR)/release/holdfast" \
		HOLDFAST_KILLS=$(KILLS) HOLDFAST_POWER_CUTS=$(CUTS) HOLDFAST_REQUESTS=$(REQUESTS) HOLDFAST_BUDGET=$(BUDGET) \
		HOLDFAST_LANES=$(LANES) HOLDFAST_REPORTS="$(CARGO_TARGET_DIR)/campaign" HOLDFAST_REQUIRE_FUSE=1 \
		$(PREBUILT) $(CARGO) test --locked --workspace --test campaign -- --nocapture $(CAMPAIGN_TEST)
	HOLDFAST_BINARY="$(CARGO_TARGET_DIR)/release/holdfast" HOLDFAST_POWER_POINTS=every HOLDFAST_REQUIRE_FUSE=1 \
		$(PREBUILT) $(CARGO) test --locked --workspace --test disks -- --nocapture a_short_workload

# Half-failed disks, links and machines on a cluster from `init`: one round of all kinds, then more up to FAULTS.
# HOLDFAST_BINARY names a binary to test instead of the optimized build.
FAULTS ?= 100
campaign-gray: ## Check a cluster under half-failed disks, links and machines, and wrong clocks and mounts (FAULTS)
campaign-gray: REPORTS = campaign
campaign-gray: export HOLDFAST_REQUIRE_FUSE = 1
bench-stalls: REPORTS = bench
bench-stalls: FAULTS = 1
.PHONY: campaign-gray bench-stalls
campaign-gray bench-stalls: guard-deps $(if $(HOLDFAST_BINARY),,optimized)
	@deploy/install-build-deps clocks
	$(PREBUILT) .ci/build-debug --bins
	HOLDFAST_BINARY="$(or $(abspath $(HOLDFAST_BINARY)),$(CARGO_TARGET_DIR)/release/holdfast)" HOLDFAST_FAULTS=$(FAULTS) \
		HOLDFAST_REPORTS="$(CARGO_TARGET_DIR)/$(REPORTS)" \
		$(PREBUILT) $(CARGO) test --locked --workspace --test gray_failures -- --nocapture --ignored campaign

##@ Measure

# Benchmarks Holdfast beside nginx, MinIO and SeaweedFS, and writes the reports to target/bench.
bench: bench-deps optimized $(if $(BENCH_ARGS),,bench-stalls) ## Build and run the benchmarks (BENCH_ARGS)
	$(PREBUILT) deploy/with-compiled-rocksdb $(CARGO) build --release --locked --package node --package raft --bin holdfast --bin raft-state-size
	$(CARGO) build --release --locked --package cluster-tests-bench --package cluster-tests-powercut
	@$(MAKE) --no-print-directory bench-run

.PHONY: bench-run
BENCH_BINARY ?= $(CARGO_TARGET_DIR)/release/holdfast
bench-run: ## Run the benchmarks on the binaries that are already built
	ulimit -n "$$(ulimit -Hn)"; $(PREBUILT) "$(CARGO_TARGET_DIR)/release/holdfast-bench" suite --holdfast "$(BENCH_BINARY)" --state-size "$(CARGO_TARGET_DIR)/release/raft-state-size" --out "$(CARGO_TARGET_DIR)/bench" $(BENCH_ARGS)

# Shares the recipe of campaign-gray.
bench-stalls: ## Measure how long each kind of gray failure stalls clients

##@ Install dependencies (the other targets do this themselves)

build-deps: ## Install the packages that a build needs
	@deploy/install-build-deps build

test-deps: ## Install the packages that `make test` needs
	@deploy/install-build-deps build test

.PHONY: guard-deps
guard-deps: ## Install the packages that `make test-guards` needs
	@deploy/install-build-deps build test fuse

slow-deps: ## Install the servers, the clients and the browser of the slower tests
	@deploy/install-build-deps build test fuse clocks browser slow

client-deps: test-deps ## Install the data clients, Ansible and the OIDC provider of the slower tests
	@.ci/install-venv "$(HOLDFAST_VENV)-data" .ci/requirements/data-clients.txt
	@PIP_COMPILE=0 .ci/install-venv "$(HOLDFAST_VENV)-ansible" .ci/requirements/ansible-clients.txt
	@deploy/install-build-deps oidc

broker-deps: ## Install NATS and Kafka
	@deploy/install-build-deps brokers

bench-deps: ## Install the packages that benchmarks need
	@deploy/install-build-deps build fuse bench
