# Builds, runs and tests Roadstead. Run `make` to list the targets.
#
# To add a target, write `name: ## description`. That also makes it phony and lists it in the help.

cache := $(or $(XDG_CACHE_HOME),$(HOME)/.cache)/roadstead
# A shell opened before rustup ran does not have cargo in its PATH.
export PATH := $(PATH):$(or $(CARGO_HOME),$(HOME)/.cargo)/bin

# Each binary has its own directory, so that one with fault injection never replaces
# another. Test harnesses and benchmarks find theirs through CARGO_TARGET_DIR.
export CARGO_BUILD_BUILD_DIR ?= $(cache)/build
export CARGO_TARGET_DIR ?= $(cache)/target
test_binary := $(CARGO_TARGET_DIR)/debug/roadstead
run_binary := $(CARGO_TARGET_DIR)/run/debug/roadstead
release_binary := $(CARGO_TARGET_DIR)/release/roadstead
profiling := $(CARGO_TARGET_DIR)/profiling

# Always select the whole workspace: `-p` enables different features and recompiles dependencies.
workspace := --locked --workspace
# Test builds enable fault injection.
selection := $(workspace) --all-features
# A separate workspace; see tests/volatile/Cargo.toml.
volatile := --locked --manifest-path tests/volatile/Cargo.toml

# deploy/cargo reads it. Targets that are limited by the CPU need some optimization.
fuzz fuzz-guided: export OPT_LEVEL ?= 1
# The first build matters more than speed to someone who tries the registry.
run demo cluster: export OPT_LEVEL ?= 0
run demo cluster: export CARGO_INCREMENTAL ?= 0
# Many tests wait for timers, so more of them run concurrently than there are cores.
THREADS ?= $(shell cores=$$(nproc); echo $$((cores < 8 ? 3 * cores + 1 : 24)))

cargo := deploy/cargo
build_run := $(cargo) build $(workspace) --bin roadstead --target-dir "$(CARGO_TARGET_DIR)/run"
build_release := $(cargo) build $(workspace) --release --bin roadstead
# A suite that is given a binary builds none.
build_test := $(if $(ROADSTEAD),,$(cargo) build $(selection) --bin roadstead)
cargo_test := $(cargo) test $(selection)
suite := tests/suite
with_test_binary := env ROADSTEAD="$(or $(ROADSTEAD),$(test_binary))"

.DEFAULT_GOAL := help
.NOTPARALLEL:
.PHONY: $(shell sed -n 's/^\([a-z0-9-]*\):.* [\#][\#] .*/\1/p' Makefile)

help: ## List the targets
	@awk -F ':.*## ' '/^##@/ { print "\n" substr($$0, 5) } \
		/^[a-z0-9-]+:.*## / { printf "  make %-18s %s\n", $$1, $$2 }' Makefile

##@ Build and run

run: ## Build and start the registry (CONFIG=file)
	@deploy/setup build
	$(build_run)
	@echo 'starting $(run_binary) serve $(CONFIG)'
	@exec "$(run_binary)" serve $(CONFIG)

demo: PORT = 5100
demo: ## Build and start a registry with sample teams, images and findings (PORT=5100)
	@deploy/setup demo
	$(build_run)
	@exec deploy/demo/run.py "$(run_binary)" .roadstead/demo $(PORT)

build: export ROCKSDB := source
build: ## Build a standalone binary for installation, compiling RocksDB from source
	@deploy/setup build
	$(build_release)
	@echo 'built $(release_binary)'

cluster: PORT ?= 5000
cluster: ## Build and start three local nodes behind HAProxy (PORT=5000)
	@deploy/setup cluster
	$(build_run)
	@exec deploy/local-cluster "$(run_binary)" .roadstead/cluster-$(PORT) $(PORT)

image: IMAGE ?= localhost/roadstead:$(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
image: ## Build the container image (IMAGE=name; BINARY=file skips compilation)
	deploy/image/build $(if $(BINARY),--binary "$(BINARY)") "$(IMAGE)"

dist: $(if $(BINARY),,build) ## Build a tarball and a .deb in dist/ (DIST=directory; BINARY=file skips compilation)
	@deploy/setup dist
	deploy/package/build "$(or $(BINARY),$(release_binary))" "$(or $(DIST),dist)"

manual: ## Build the manual as a site with search in dist/manual, and check its links (DIST=directory)
	@deploy/setup manual
	deploy/manual/build.py "$(or $(DIST),dist)"

##@ Checks

# With their files in memory, nodes need a quarter less CPU time. A container's /dev/shm is too small.
memory = $(shell findmnt -nbo avail,options /dev/shm | awk '$$1 > 4e9 && $$2 !~ /noexec/ { print "/dev/shm"; exit }')
test slowest: export TMPDIR ?= $(or $(memory),/tmp)
# In memory, reserving space takes as long as writing it.
test slowest: export ROADSTEAD_SPARE_BYTES = 4096

test: export RUST_TEST_THREADS = $(THREADS)
test: ## Run all tests except the slow suites (CRATE=name, SUITE=name, ONLY=filter, OPT_LEVEL=0..3, THREADS=n)
	@deploy/setup test
ifdef CRATE
	tests/crate "$(CRATE)" $(ONLY)
else ifdef SUITE
	$(build_test)
	$(suite) "$(SUITE)" $(ONLY)
else
	$(cargo) build $(selection) --bin roadstead --tests
	$(cargo_test) --tests --no-fail-fast -- $(ONLY)
endif

slowest: ## Record the CPU and wall time of each test of `make test`, and print the slowest (ONLY=filter, THREADS=n)
	@deploy/setup test
	$(cargo) build $(selection) --bin roadstead --tests
	$(cargo_test) --tests --no-run --message-format json-render-diagnostics | \
		tests/slowest.py --threads $(THREADS) --record "$(CARGO_TARGET_DIR)/test-times.csv" $(ONLY)

# --all-targets omits slow_suites. The benchmark selection includes the unit tests.
every_target := --lib --bins --benches --test '*'
verify: lint ## Check formatting, lints, documentation, layout and dependencies
	@deploy/setup verify
	cargo fmt --all --check
	cargo fmt --all --check --manifest-path tests/volatile/Cargo.toml
	$(cargo_deny) --all-features check bans licenses sources
	$(cargo_deny) --manifest-path tests/volatile/Cargo.toml check --config deny.toml bans licenses sources
	$(cargo) clippy $(selection) $(every_target) -- -D warnings
	$(cargo) clippy $(volatile) --all-targets -- -D warnings
	RUSTDOCFLAGS=-Dwarnings $(cargo) doc $(selection) --no-deps --document-private-items
	$(suite) tidy
	python3 -B -m unittest discover --start-directory tests/upgrade

deploy-check: ## Lint the Helm chart, and test the Prometheus alerts and the manual's site
	@deploy/setup deploy-check
	tests/deploy/run static manual

docs: ## Regenerate docs/reference from the code
	@deploy/setup test
	UPDATE_EXPECT=1 $(cargo_test) --lib -- _matches_make_docs
	UPDATE_EXPECT=1 $(suite) tidy grpc_reference

lint: ## Lint Python, shell, workflows and playbooks with ruff, mypy, shellcheck, actionlint and ansible-lint
	@deploy/setup lint
	.ci/lint

fix: ## Format the code and apply clippy's fixes
	@deploy/setup verify
	cargo fmt --all
	cargo fmt --all --manifest-path tests/volatile/Cargo.toml
	$(cargo) clippy $(selection) $(every_target) --fix --allow-dirty --allow-staged

# KILLS=1 kills and restarts the leader every few seconds.
conformance_settings = $(if $(NODES),CONFORMANCE_NODES=$(NODES)) $(if $(KILLS),CONFORMANCE_KILLS=$(KILLS)) \
	$(if $(AUTH),CONFORMANCE_AUTH=$(AUTH))
conformance: ## Run the OCI conformance suite (STORES=garage, NODES=3, KILLS=1, AUTH=access)
	@deploy/setup conformance
	$(build_test)
	$(if $(STORES),tests/stores/run $(STORES) --) $(with_test_binary) $(conformance_settings) tests/conformance/run

# Not part of verify: it needs the network, and can start failing without any change to the code.
cargo_deny = "$$(deploy/tool --cached cargo-deny || echo "$(cache)/tools")/bin/cargo-deny" --locked
audit-advisories: ## Check dependencies for known vulnerabilities
	@deploy/setup verify
	$(cargo_deny) --all-features check advisories

##@ Slow suites (ONLY="filter ..." selects tests)

crash: ## Kill the registry at random and at every crash point, dropping unsynced writes
	@deploy/setup crash
	$(cargo) test $(volatile)
	$(cargo) build $(volatile)
	$(build_test)
	$(suite) crash $(ONLY) --test-threads 2

# The stress test runs alone because the other tests depend on timing.
collect: ## Push, delete and collect garbage concurrently, then account for every object
	@deploy/setup collect
	$(build_test)
	$(suite) collection $(ONLY) --skip=stress --test-threads 8
	$(suite) collection stress --nocapture

pressure: ## Test full and stalled disks, overload and clock jumps; requires root
	@deploy/setup pressure
	$(build_test)
	$(suite) pressure $(ONLY) --test-threads 1

chaos_settings = $(if $(SECONDS),ROADSTEAD_CHAOS_SECONDS=$(SECONDS)) \
	$(if $(SEED),ROADSTEAD_CHAOS_SEED=$(SEED)) $(if $(NODES),ROADSTEAD_CHAOS_NODES=$(NODES))
chaos: ## Check linearizability under node and network faults; requires root (SECONDS, SEED, NODES)
	@deploy/setup chaos
	$(build_test)
	env $(chaos_settings) $(suite) chaos $(ONLY) --nocapture --test-threads 2

sick: ## Check that clients do not notice a sick node, and that it is reported; requires root
	@deploy/setup sick $(if $(ROADSTEAD),,build)
	$(build_test)
	tests/sick/run $(ONLY)

soak: ## Run random operations from all features and check that no image is lost (SEED, SEEDS, JOBS, STEPS)
	@deploy/setup soak
	$(build_test)
	@tests/soak/run

# Runs a suite against three nodes behind HAProxy.
several := ROADSTEAD_SUITE_NODES=3
# The store tests count requests, so they run serially. The GC stress test is shortened because every
# Garage listing scans all objects ever deleted.
stores: ## Test the storage drivers against real object stores (STORES="minio azure")
	@deploy/setup stores
	$(cargo) build $(volatile)
	$(build_test)
	tests/stores/run $(STORES) -- $(suite) stores @applicable $(ONLY) --test-threads 1
	tests/stores/run $(STORES) -- $(suite) archive load:: --test-threads 1
	tests/stores/run $(STORES) -- $(suite) endpoints
	tests/stores/run $(STORES) -- env $(several) $(suite) endpoints
	tests/stores/run $(STORES) -- env ROADSTEAD_COLLECT_OPERATIONS=20000 $(suite) \
		collection stress --nocapture
	tests/stores/run $(STORES) -- $(suite) crash kills:: --test-threads 1

moves: ## Move between a directory, MinIO and Garage under load, with killed leaders
	@deploy/setup moves
	$(build_test)
	tests/stores/run minio -- tests/stores/run garage -- $(suite) moves $(ONLY) --test-threads 1

stores-short: ## Run the quick store tests against one object store (STORES)
	@deploy/setup stores-short
	$(build_test)
	tests/stores/run $(or $(STORES),minio) -- $(suite) stores \
		@applicable $(or $(ONLY),conflicts contract paging requests chunks_of_1_mib damage leftovers serving \
		minio middleware stateless blob_cache ranged_reads) --test-threads 1
	tests/stores/run $(or $(STORES),minio) -- env $(several) $(suite) endpoints

drivers-short: ## Run the quick tests of the GCS, Azure and Swift drivers (STORES)
	@deploy/setup drivers-short
	$(build_test)
	tests/stores/run $(or $(STORES),gcs azure swift) -- $(suite) stores \
		@applicable $(or $(ONLY),contract paging redirect ranged_reads ::gcs:: ::azure:: ::swift::) --test-threads 1

browser: ## Test the web UI in headless Chromium, and the JSON API with Schemathesis
	@deploy/setup browser
	$(build_test)
	tests/browser/run $(addprefix -k ,$(ONLY))

clients: ## Push and pull with docker, podman, containerd, crane, oras and other clients
	@deploy/setup clients
	$(build_test)
	$(with_test_binary) tests/clients/run $(ONLY)

api-clients: ## Generate Go, Python and TypeScript clients for the JSON and gRPC APIs, and run them
	@deploy/setup api-clients $(if $(ROADSTEAD),,build)
	$(build_test)
	tests/api-clients/run $(addprefix -k ,$(ONLY))

mirror: ## Test the cache and replication with Docker, containerd, cosign and Distribution; requires root
	@deploy/setup mirror
	$(build_test)
	$(if $(ONLY),,$(suite) mirror --ignored)
	tests/clients/mirror $(addprefix -k ,$(ONLY))

harbor: ## Test the import from Harbor against a mock of it
	@deploy/setup harbor $(if $(ROADSTEAD),,build)
	$(build_test)
	tests/harbor/run $(addprefix -k ,$(ONLY))

supply-chain: ## Test the pull gate with cosign, notation, Trivy, Grype, BuildKit and Ollama; requires root
	@deploy/setup supply-chain
	$(build_test)
	tests/clients/supply-chain $(ONLY)

bundles: ## Carry signed images between two registries, and exchange layouts with other tools (FULL=1 adds the slow tests)
	@deploy/setup bundles $(if $(ROADSTEAD),,build)
	$(build_test)
	tests/bundles/run $(ONLY)

sites: ## Follow the guide to a second site with two clusters: pairing, failover and failback; requires root
	@deploy/setup sites $(if $(ROADSTEAD),,build)
	$(build_test)
	tests/sites/run $(addprefix -k ,$(ONLY))

deploy-test: ## Test the image, Compose files, Helm chart, monitoring and packages; requires root
	@deploy/setup deploy-test
	$(build_test)
	tests/deploy/run $(ONLY)

tutorials: ## Run the commands of docs/tutorials as written, and the playbooks; requires root (ONLY=name)
	@deploy/setup tutorials
	$(build_test)
	tests/tutorials/run $(ONLY)

deploy-test-install: ## Test `cargo install` of HEAD (ROCKSDB_LIB_DIR=directory skips compiling RocksDB)
	@deploy/setup deploy-test-install
	tests/deploy/run install

previous_release = $(shell cat tests/upgrade/previous-release)
upgrade upgrade-build: FROM ?= $(previous_release)
upgrade-build: ## Only build the release that `make upgrade` starts from (FROM=commit of a release)
	@deploy/setup build
	tests/upgrade/build-release $(FROM)

upgrade: ## Upgrade from the previous release and roll back under load (FROM=older release, with ONLY=an_older_cluster)
	@deploy/setup test
	$(build_test)
	previous=$$(tests/upgrade/build-release $(FROM)) && \
	ROADSTEAD_PREVIOUS_RELEASE=$$previous ROADSTEAD_PREVIOUS_COMMIT=$(FROM) \
	$(suite) upgrade $(ONLY) $(if $(filter write_fixture,$(ONLY)),--ignored) --test-threads 1

previous-tests: export RUST_TEST_THREADS = $(THREADS)
previous-tests: ## Run the previous release's black-box tests against this build (THREADS=n)
	@deploy/setup test
	$(build_test)
	$(with_test_binary) tests/upgrade/previous_tests.py $(previous_release) $(ONLY)

integrations: export ROTEL ?= $(cache)/tools/rotel/agent
integrations: export OIDC_PROVIDER ?= $(cache)/tools/oidc-provider/node_modules/oidc-provider
integrations: ## Test against Distribution, a trace collector, LDAP servers and an OIDC provider
	@deploy/setup integrations
	$(build_test)
	$(suite) integrations $(ONLY)

keycloak: export KEYCLOAK ?= $(cache)/tools/keycloak/keycloak-quarkus-dist.tar.gz
keycloak: ## Test the documented sign-in with Keycloak, which takes minutes to start
	@deploy/setup keycloak
	$(build_test)
	$(suite) integrations keycloak --ignored

active-directory: ## Test sign-in against Samba as a domain controller; requires root
	@deploy/setup active-directory $(if $(ROADSTEAD),,build)
	$(build_test)
	tests/active-directory/run $(addprefix -k ,$(ONLY))

models: SEED := $(shell date +%s)
models: ## Run the long model checks, and the random ones on a new seed (CASES=5000, SEED=n)
	@deploy/setup test
	PROPTEST_CASES=$(or $(CASES),5000) PROPTEST_RNG_SEED=$(SEED) \
		$(suite) "protocol model" $(ONLY) --include-ignored

fuzz: ## Fuzz the parsers with seeded mutations (CASES=50000 per parser, SEED=n, ONLY=names)
	@deploy/setup build
	ROADSTEAD_FUZZ_CASES=$(or $(CASES),50000) ROADSTEAD_FUZZ_SEED=$(or $(SEED),$$(date +%s)) \
		$(cargo_test) --lib -- fuzz_$(ONLY)

# tests/fuzz/instrument adds coverage counters to these packages. All others are reused as compiled.
instrumented := $(addprefix roadstead-,auth base bundle cluster config fuzz gate http maintenance proto storage) \
	coset granit-parser serde-saphyr
fuzz-guided: ## Fuzz the parsers with libFuzzer (SECONDS=60 per parser, JOBS, ONLY=names)
	@deploy/setup build
	RUSTC_WRAPPER="$(CURDIR)/tests/fuzz/instrument" $(cargo) build $(selection) --bin parsers \
		$(foreach crate,$(instrumented),--config 'profile.dev.package.$(crate).debug="line-tables-only"')
	tests/fuzz/run "$(CARGO_TARGET_DIR)/debug/parsers" $(or $(SECONDS),60) $(ONLY)

##@ Nightly (the slow suites in full, on an optimized build)

# Every target named nightly-* is a part of `make nightly`, and a job of the scheduled workflow.
nightly_parts := $(shell sed -n 's/^\(nightly-[a-z0-9-]*\):.*/\1/p' Makefile)
nightly-%: export OPT_LEVEL := 3

nightly: $(nightly_parts) ## Run all of the following parts; takes hours

nightly-models: ## Run the model checks and the seeded fuzzer
	$(MAKE) models
	$(MAKE) fuzz CASES=1000000

nightly-fuzz: ## Run libFuzzer on each parser for ten minutes
	$(MAKE) fuzz-guided SECONDS=600

nightly-crash: ## Run the crash suite
	ROADSTEAD_CRASH_KILLS=3000 $(MAKE) crash

nightly-collect: ## Run the garbage collection and pressure suites
	ROADSTEAD_COLLECT_OPERATIONS=500000 ROADSTEAD_COLLECT_KILLS=100 $(MAKE) collect
	$(MAKE) pressure

nightly-upgrade: ## Upgrade from each earlier release, move between stores, and run the previous release's tests
	$(MAKE) upgrade
	$(MAKE) upgrade FROM=9ee76a43 ONLY=an_older_cluster
	$(MAKE) upgrade FROM=0e92c7af ONLY=an_older_cluster
	$(MAKE) upgrade FROM=5652213 ONLY=an_older_cluster
	$(MAKE) upgrade FROM=f9f67f7 ONLY=an_older_cluster
	$(MAKE) upgrade FROM=2e04c76 ONLY=an_older_cluster
	$(MAKE) upgrade FROM=ffbcb9b ONLY=an_older_cluster
	$(MAKE) moves
	$(MAKE) previous-tests

nightly-soak: ## Run the soak test on 100 seeds, and on 20 with all features
	$(MAKE) soak SEEDS=100 STEPS=60
	$(MAKE) soak SEEDS=20 STEPS=60 FEATURES=all

nightly-chaos: ## Run the chaos and conformance suites
	$(MAKE) chaos SECONDS=1800
	$(MAKE) chaos ONLY=random SECONDS=900 NODES=5
	$(MAKE) conformance
	$(MAKE) conformance NODES=3 KILLS=1
	$(MAKE) conformance AUTH=htpasswd

nightly-sick: ## Run every fault of a sick node on the leader, a follower and all nodes
	$(MAKE) sick

nightly-stores: ## Test every object store
	$(MAKE) stores

nightly-clients: ## Test with clients, browsers, scanners, Keycloak and Samba
	$(MAKE) clients
	$(MAKE) api-clients
	$(MAKE) browser
	$(MAKE) supply-chain
	$(MAKE) bundles FULL=1
	$(MAKE) integrations
	$(MAKE) keycloak
	$(MAKE) active-directory
	$(MAKE) mirror
	$(MAKE) harbor

nightly-deploy: ## Test the deployment files, the tutorials and the failover to a second site
	$(MAKE) deploy-test deploy-test-install
	$(MAKE) tutorials
	$(MAKE) sites

comma := ,
list-nightly: ## Print the names of the parts as a JSON array
	@echo '[$(subst " ","$(comma)",$(patsubst %,"%",$(nightly_parts)))]'

##@ Release (TAG=vX.Y.Z; see docs/guides/releasing.md)

pin-images: ## Pin third-party images to the current digests of their tags
	deploy/pin-images

release-check: ## Check that TAG matches the versions of the crates and the chart
	deploy/release/check

release-image: release-check ## Build and save this architecture's image from the tarball of `make dist`
	deploy/release/image

release-push: release-check ## Write SBOMs and checksums, and push the images and the chart (REPOSITORY=host/name)
	@deploy/setup release-push
	deploy/release/push

release-sign: release-check ## Sign the image, the chart and the checksums (as the workflow, or with COSIGN_KEY)
	@deploy/setup release-push
	deploy/release/sign

release-page: release-check ## Create the GitHub release and attach the files (GH_REPO, GH_TOKEN)
	deploy/release/page

##@ Benchmarks (PARTS="name ..." selects parts, WRITE=file saves the results)

bench_arguments = $(if $(WRITE),--write $(WRITE)) $(PARTS)

bench: ## Compare one node and a full deployment with other registries
	@deploy/setup bench
	$(build_release)
	tests/stores/run minio -- tests/bench/run $(bench_arguments)

# Frame pointers give perf its call graphs.
profile: export ROADSTEAD = $(profiling)/roadstead
profile: ## Build incrementally and run PARTS under perf (BENCH=cluster for parts of bench-cluster, and so on)
	@test -n "$(PARTS)" || { echo 'select a part, as in: make profile BENCH=cluster PARTS=reads' >&2; exit 2; }
	@deploy/setup profile
	RUSTFLAGS=-Cforce-frame-pointers=yes $(cargo) build $(workspace) --profile profiling --bin roadstead
	tests/stores/run minio -- tests/bench/profile "$(profiling)/perf" tests/bench/run$(addprefix -,$(BENCH)) $(PARTS)

bench-gc: ## Compare garbage collection with Distribution
	@deploy/setup bench-gc
	$(build_release)
ifeq ($(filter among,$(or $(PARTS),among)),)
	tests/bench/run-gc $(bench_arguments)
else
	among=$$($(cargo) build $(selection) --release --target-dir "$(CARGO_TARGET_DIR)/bench" \
		--bench among --message-format=json-render-diagnostics | \
		sed -n 's/.*"executable":"\([^"]*\/among-[^"]*\)".*/\1/p') && \
	AMONG=$$among tests/bench/run-gc $(bench_arguments)
endif

# Garage is the default because versitygw copies the whole object to complete a multipart upload.
bench-store: ## Compare with Distribution on an object store (STORES)
	@deploy/setup bench-store
	$(build_release)
	tests/stores/run $(or $(STORES),garage) -- tests/bench/run-store $(bench_arguments)

bench-events: ## Measure the cost of webhooks and their backlog
	@deploy/setup bench-events
	$(build_release)
	tests/bench/run-events $(bench_arguments)

bench-cluster: ## Compare a three-node cluster with Distribution and etcd
	@deploy/setup bench-cluster
	$(build_release)
	tests/bench/run-cluster $(bench_arguments)

bench-features: ## Measure recovery, import, the cache, policies, the web UI and noisy neighbors
	@deploy/setup bench-features
	$(build_release)
	tests/bench/run-features $(bench_arguments)
