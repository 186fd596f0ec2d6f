# `make help` lists the targets. CONTRIBUTING.md describes the profiles and the tiers of tests.
export CARGO_TARGET_DIR ?= $(CURDIR)/target
# scripts/build/rocksdb.sh chooses the library. librocksdb-sys would override it or fail with these settings.
unexport ROCKSDB_STATIC ROCKSDB_COMPILE $(if $(ROCKSDB_LIB_DIR),,ROCKSDB_LIB_DIR)
DEBUG := $(CARGO_TARGET_DIR)/debug/leasehold
RELEASE := $(CARGO_TARGET_DIR)/release/leasehold
# Runs measurement tests in release mode. Append test name filters.
MEASURE := cargo test --release --locked -p leasehold -p leasehold-tests --test integration -- \
	--include-ignored --nocapture --test-threads 1
CONSOLE := cluster/console/web
NODE_MODULES := $(CONSOLE)/node_modules/.package-lock.json
SETUP := scripts/build/setup.sh
# conda-forge's cargo-deny is older, but saves minutes.
CARGO_DENY := scripts/build/tool.sh cargo-deny 0.19.0 0.22.3 --locked --all-features --log-level warn check --hide-inclusion-graph

# Keeps make from expanding a `$` in the regular expression.
override ONLY := $(value ONLY)
export ONLY

SOAK_SECS ?= 600
NEMESIS_SECS ?= 600
MOVED_LEASES ?= 100000
FUZZ_SECS ?= 3600
DIST ?= dist
PACKED := $(or $(PROGRAM),$(CARGO_TARGET_DIR)/dist/release/leasehold)

.PHONY: $(shell sed -nE 's/^([a-z-]+):.*/\1/p' Makefile)
.NOTPARALLEL:

help:
	@awk -F ':.*## ' '/^##@/ { print gap substr($$0, 5); gap = "\n" } /^[a-z-]+:.*## / { printf "  %-20s%s\n", $$1, $$2 }' Makefile

##@ Everyday

demo: debug-binary ## run a cluster on loopback through two failures (DEMO_ARGS=--keep leaves it running)
	@echo "==> Running the demo (30 seconds)"
	@"$(DEBUG)" demo $(DEMO_ARGS)

test: ## unit tests, scenarios, a few seeds, real processes and released data (ONLY=REGEX selects tests)
	$(if $(filter command%,$(origin SUITE)),$(error Run a long suite with `make test-long SUITE=$(SUITE)`))
	@scripts/test/run.sh quick "$$ONLY"

test-system: $(NODE_MODULES) ## a short run each of real clients, DNS, RADIUS, the browser and fuzzing (root)
	@scripts/test/run.sh system "$$ONLY"

test-long: $(if $(filter interop,$(SUITE)),$(NODE_MODULES)) ## SUITE=simulation, random, failures, interop, upgrades, timing, load or packages (most need root)
	@scripts/test/run.sh "$(SUITE)" "$$ONLY"

lint: $(NODE_MODULES) book ## rustfmt, clippy, tests without a suite, licences, the console's linter, links, alert rules
	@$(SETUP)
	@scripts/build/rocksdb.sh debug >/dev/null
	scripts/lint/source.sh
	scripts/lint/suites.sh
	scripts/lint/dependencies.sh
	scripts/test/requirements.sh check
	tests/manual/links.sh
	scripts/alerts/check.sh
	npm --prefix $(CONSOLE) run lint
	cargo fmt --all --check
	cargo fmt --check --manifest-path tests/fuzz/Cargo.toml
	cargo clippy --locked --all-targets --all-features -- -D warnings
	$(CARGO_DENY) bans licenses sources

build: ## the optimised binary, target/release/leasehold
	@$(SETUP)
	@scripts/build/rocksdb.sh release >/dev/null
	cargo build --release --locked --bins

clean: ## remove what was built, except RocksDB and old releases in ~/.cache/leasehold
	rm -rf "$(CARGO_TARGET_DIR)" dist

##@ Manual

book: ## the manual as a searchable site, in target/book
	@$(SETUP)
	scripts/build/tool.sh mdbook 0.5.2 0.5.4 build docs --dest-dir "$(abspath $(CARGO_TARGET_DIR))/book"

reference: debug-binary ## regenerate the command-line, gRPC, metrics and log references
	LEASEHOLD_WRITE_DOCS=1 cargo test --locked --lib --test integration -- reference:: every_metric_is_documented

##@ Web console

console: $(NODE_MODULES) ## format and bundle its sources
	npm --prefix $(CONSOLE) run format
	npm --prefix $(CONSOLE) run build

browser: debug-binary $(NODE_MODULES) ## run its tests in Chromium (PICTURES=DIR saves screenshots)
	@$(SETUP) browser
	LEASEHOLD="$$(realpath "$(DEBUG)")" PICTURES="$(abspath $(PICTURES))" npm --prefix $(CONSOLE) test

##@ Packages (PROGRAM=FILE packs that binary instead of building one)

deb: package-binary ## the Debian package, in dist/
	@$(SETUP) deb
	scripts/package/deb.sh "$(PACKED)" "$(DIST)"

rpm: package-binary ## the RPM package, in dist/ (for RHEL 9, build it there)
	@$(SETUP) rpm
	scripts/package/rpm.sh "$(PACKED)" "$(DIST)"

tarball: package-binary ## an archive for other systems, in dist/
	scripts/package/tarball.sh "$(PACKED)" "$(DIST)"

package-test: package-binary ## install, upgrade and remove them under systemd (root)
	@$(SETUP) package-test
	scripts/package/test.sh "$(PACKED)" $(PACKAGE_TEST_ARGS)

ansible-test: package-binary ## run the Ansible role under systemd: install, upgrade under load, replace a machine (root)
	@$(SETUP) ansible-test
	scripts/package/ansible-test.sh "$(PACKED)" $(ANSIBLE_TEST_ARGS)

##@ Releases

release-check: ## lint, advisories and every suite; a second run resumes (root)
	@scripts/test/release-check.sh

advisories: ## look for known vulnerabilities in dependencies (needs the network)
	@$(SETUP) console
	$(CARGO_DENY) advisories
	npm --prefix $(CONSOLE) audit --omit dev

dist: package-binary ## all three packages and SHA256SUMS, in dist/ (TAG=vX.Y.Z must match the version)
	@$(SETUP) deb
	@$(SETUP) rpm
	scripts/package/dist.sh "$(PACKED)" "$(DIST)" "$$TAG"

apt-repository: ## a signed APT repository of dist/*.deb, in dist/apt (GPG_KEY=FINGERPRINT)
	@$(SETUP) apt-repository
	scripts/package/apt-repository.sh "$(DIST)" "$$GPG_KEY"

image: ## the container image of the tarball in dist/, saved there too (needs Docker)
	scripts/package/image.sh

##@ Parts of the long suites, for longer or repeated runs

soak: ## the simulation with new seeds (SOAK_SECS=600, or SOAK_SEEDS)
	@$(SETUP)
	LEASEHOLD_SOAK_SECS=$(if $(SOAK_SEEDS),,$(SOAK_SECS)) LEASEHOLD_SOAK_SEEDS=$(SOAK_SEEDS) \
		cargo test --locked -p leasehold-sim --test sim -- --ignored --nocapture soak::

provider-week: ## simulate 10,000 subscribers for a week, and count those that are renumbered
	@$(SETUP)
	cargo test --locked -p leasehold-sim --test sim -- --ignored --nocapture ten_thousand_subscribers

nemesis: system-packages build ## real processes under random faults (NEMESIS_SECS=600, or NEMESIS_ROUNDS; NEMESIS_SEED; root)
	LEASEHOLD_NEMESIS_SECS=$(NEMESIS_SECS) LEASEHOLD_NEMESIS_ROUNDS=$(NEMESIS_ROUNDS) LEASEHOLD_NEMESIS_SEED=$(NEMESIS_SEED) \
		$(MEASURE) nemesis::

fuzz: ## each fuzz target (FUZZ_SECS=3600)
	scripts/test/fuzz.sh $(FUZZ_SECS)

alerts: build ## fire each alert on a real cluster with Prometheus (root)
	@$(SETUP) namespaces
	scripts/alerts/fire.sh "$(RELEASE)"

##@ Measurements for docs/design/performance.md (root)

# The benchmark driver only starts other programs, so it is not optimised.
BENCH_BUILD = cargo build --release --locked --bins --features bench --config profile.release.package.leasehold-tests.opt-level=0

bench: ## compare with Kea and ISC dhcpd, then measure large sites (or only BENCH_ARGS, such as --help)
	@$(SETUP) bench
	@scripts/build/rocksdb.sh release >/dev/null
	$(BENCH_BUILD)
	"$(CARGO_TARGET_DIR)/release/peers" $(BENCH_ARGS)
	$(if $(BENCH_ARGS),,$(MAKE) bench-large-sites)

bench-large-sites: ## 8,000 links, 32 frontends, a million hosts or leases (root)
	@scripts/build/rocksdb.sh release >/dev/null
	$(BENCH_BUILD)
	for size in "links 800" "links 8000" "frontends 2" "frontends 8" "frontends 32" hosts recovery lock; do \
		echo "$$size:" && scripts/bench/large-site.sh "$(CARGO_TARGET_DIR)/release/leasehold" $$size || exit; \
	done
	scripts/bench/interfaces.sh "$(CARGO_TARGET_DIR)/release/leasehold"

bench-parts: build ## one message, one update, an avalanche, latency without the store
	cargo bench --locked --features bench --bench packet_path --bench apply -- --noplot
	"$(RELEASE)" bench avalanche --runs 3
	$(MEASURE) latency::

bench-migration: build ## migrate from Kea and dhcpd, and back (MOVED_LEASES=100000)
	@$(SETUP) migration
	LEASEHOLD_MOVED_LEASES=$(MOVED_LEASES) $(MEASURE) migration:: with_postgresql
	@# Kea is too slow with MariaDB to assign so many leases.
	$(MEASURE) with_mysql

bench-integrations: system-packages build ## DNS updates, leasequery and routes
	$(MEASURE) integrations::

bench-lookups: system-packages build ## 100,000 new subscribers, a ten-minute outage and a flood
	$(MEASURE) lookups::load::

bench-admin: system-packages build ## membership changes under load, paging, watches, doctor
	LEASEHOLD_MEMBERSHIP_RATE=2000 LEASEHOLD_PAGED_LEASES=1000000 LEASEHOLD_LEADERS_KILLED=10 \
		$(MEASURE) api:: membership:: doctor:: --skip previous_release --skip one_minute_certificate

# Steps that the targets above share.

# `--examples` gives dependencies the features that they have in tests, so that `make test` does not compile them again.
debug-binary:
	@$(SETUP)
	@scripts/build/rocksdb.sh debug >/dev/null
	@echo "==> Compiling leasehold (the first time 10 to 20 minutes on two cores)"
	@cargo build --locked --bins --examples

package-binary:
ifndef PROGRAM
	@$(SETUP)
	scripts/package/binary.sh
endif

system-packages:
	@$(SETUP) interop

$(NODE_MODULES): $(CONSOLE)/package-lock.json
	@$(SETUP) console
	npm --prefix $(CONSOLE) ci --ignore-scripts --no-audit --no-fund
