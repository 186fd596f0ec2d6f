# Everything is built into a folder that outlives the clone. Which profile serves what: ARCHITECTURE.md#builds.
export CARGO_TARGET_DIR ?= $(HOME)/.cache/leasehold/target
# Where scripts/rocksdb.sh puts RocksDB, and its crate looks for it. Cargo alone compiles it too, in four times the time.
export ROCKSDB_LIB_DIR = $(CARGO_TARGET_DIR)/rocksdb
export ROCKSDB_STATIC = 1
# Cargo's tools that the machine lacks are put here by scripts/tool.sh.
export PATH := $(PATH):$(CARGO_TARGET_DIR)/tools/bin
LEASEHOLD := $(CARGO_TARGET_DIR)/release/leasehold
DEMO_ARGS ?=
BENCH_ARGS ?=
SOAK_SECS ?= 600
SOAK_SEEDS ?=
NEMESIS_SECS ?= 600
NEMESIS_ROUNDS ?=
NEMESIS_SEED ?=
MOVED_LEASES ?= 100000
FUZZ_SECS ?= 3600
# A program to pack in place of the one that scripts/dist-program.sh builds.
PROGRAM ?=
DIST ?= dist
PACKAGE_TEST_ARGS ?=
UNIT := nextest run --locked --workspace --lib --test contract --test service
# For tests, the workspace's own crates are compiled with less effort than for the program. Dependencies are the same.
QUICKER := --config profile.release.debug=false --config profile.release.package.leasehold.opt-level=1 \
	--config profile.release.package.leasehold-frontend.codegen-units=16
OWN_TARGETS := soak latency nemesis sabotage moving_databases
WHOLE_TESTS := $(filter-out $(OWN_TARGETS),$(basename $(notdir $(wildcard tests/tests/* cluster/tests/*))))
WHOLE := nextest run --release --locked --workspace $(QUICKER) $(addprefix --test ,$(WHOLE_TESTS)) --profile whole
# The rules can be switched off only in a build of its own, never in the program: tests/Cargo.toml says why. All members are
# named, so that dependencies have the features that they have everywhere.
SWITCHES := --locked --workspace --no-default-features --features leasehold-tests/sabotage --test sabotage
SABOTAGE := nextest run --release $(SWITCHES) $(QUICKER) --profile sabotage
# Builds for later tests, which get only the time that the tests of the whole leave. If one fails, its own target says why.
MEANWHILE := $(if $(BUILD_AHEAD),chrt --idle 0 sh -c 'scripts/fuzz.sh build; cargo $(SABOTAGE) --no-run' >/dev/null 2>&1 &)
PAGE := cluster/console
PAGE_PACKAGES := $(PAGE)/node_modules/.package-lock.json
# A folder for pictures of the console, as docs/images.
PICTURES ?=
BUILDING := build test unit whole browser manual alerts sabotage soak nemesis moving neighbours administering fuzz lint bench bench-parts dist-program

.PHONY: help demo console deb tarball package-test clean tools report $(BUILDING)
help:
	@echo "make demo    a cluster on loopback: leases, failures, a verdict (DEMO_ARGS=--keep leaves it running)"
	@echo "make test    everything that CI runs"
	@echo "make lint    rustfmt, clippy, cargo-deny, source checks, those of the console, the tests of the alert rules"
	@echo "make unit    unit tests, and those of the store's service and storage"
	@echo "make whole   tests of the whole: processes, real clients, failures, upgrades, the simulation"
	@echo "make browser  the console in Chromium, on a real cluster (PICTURES=FOLDER saves pictures)"
	@echo "make console  formats and bundles the page of the console, after a change of its sources"
	@echo "make manual  runs the commands of the manual, and checks its links; needs root"
	@echo "make alerts  fires each alert by its fault, on a real cluster with Prometheus; needs root"
	@echo "make sabotage  each mechanism of the rules switched off: the simulation must find what goes wrong"
	@echo "make soak    the simulation for SOAK_SECS seconds (600) or SOAK_SEEDS seeds: seeds a second, coverage"
	@echo "make nemesis  real processes under faults, for NEMESIS_SECS seconds (600) or NEMESIS_ROUNDS, from NEMESIS_SEED; needs root"
	@echo "make moving  MOVED_LEASES (100000) from Kea with a file and PostgreSQL, fewer with MariaDB, and back; from dhcpd; the shadow; needs root"
	@echo "make neighbours  names in BIND, Knot and PowerDNS, leasequeries, routes through BIRD and FRR, with figures; needs root"
	@echo "make administering  the store grown under load, a million leases paged, watches, doctor, calls and roles, with figures; needs root"
	@echo "make fuzz    codec, engine and configuration under libFuzzer, FUZZ_SECS seconds (3600) each"
	@echo "make build   the leasehold command, in $(LEASEHOLD)"
	@echo "make bench   beside Kea, ISC dhcpd and canned answers, and with a million leases (BENCH_ARGS=--help); needs root"
	@echo "make bench-parts  one message, one update, an avalanche, Replies with the store away; needs root"
	@echo "make deb     the Debian package, in $(DIST)/ (PROGRAM=FILE packs that program, and builds none)"
	@echo "make tarball  the program with units and pages for other systems, in $(DIST)/"
	@echo "make package-test  installs, upgrades and removes the package in bare systems with systemd; needs root"

demo: build
	$(LEASEHOLD) demo $(DEMO_ARGS)

$(PAGE_PACKAGES): $(PAGE)/package-lock.json
	@scripts/setup.sh console
	npm --prefix $(PAGE) ci --ignore-scripts --no-audit --no-fund

console: $(PAGE_PACKAGES)
	npm --prefix $(PAGE) run format
	npm --prefix $(PAGE) run build

PACKED := $(or $(PROGRAM),$(CARGO_TARGET_DIR)/dist/release/leasehold)
deb tarball package-test: $(if $(PROGRAM),,dist-program)

deb:
	@scripts/setup.sh deb
	scripts/deb.sh "$(PACKED)" "$(DIST)"

tarball:
	scripts/tarball.sh "$(PACKED)" "$(DIST)"

package-test:
	@scripts/setup.sh package-test
	scripts/package-test.sh "$(PACKED)" $(PACKAGE_TEST_ARGS)

clean:
	rm -rf "$(CARGO_TARGET_DIR)" target dist

ifndef LEASEHOLD_ALONE
# Clones share the folder, for the sake of dependencies. Cargo knows sources by their times alone, and would take those of
# another clone for its own: so one make at a time builds there, and after another clone all sources count as new.
$(BUILDING):
	@mkdir -p "$(CARGO_TARGET_DIR)"
	@flock -n "$(CARGO_TARGET_DIR)/lock" true || echo "waiting for another make that builds in $(CARGO_TARGET_DIR)"
	@LEASEHOLD_ALONE=yes flock -o "$(CARGO_TARGET_DIR)/lock" $(MAKE) --no-print-directory $@
else
$(shell [ "$$(cat "$(CARGO_TARGET_DIR)/clone" 2>&1)" = "$(CURDIR)" ] || { \
	find . \( -name .git -o -name node_modules -o -path ./target \) -prune -o -type f -exec touch -c {} +; \
	echo "$(CURDIR)" >"$(CARGO_TARGET_DIR)/clone"; })

build:
	@scripts/setup.sh
	@scripts/rocksdb.sh
	cargo build --release --locked --workspace --bins

dist-program:
	@scripts/setup.sh
	@scripts/rocksdb.sh
	scripts/dist-program.sh

# All parts run, also after one has failed.
test:
	@scripts/setup.sh test
	@scripts/rocksdb.sh
	@rm -rf "$(CARGO_TARGET_DIR)/test-tables" target/nextest
	@$(MAKE) --no-print-directory --keep-going lint unit whole browser manual sabotage fuzz report FUZZ_SECS=20 BUILD_AHEAD=yes

tools:
	@scripts/tool.sh cargo-nextest 0.9.143
	@scripts/tool.sh cargo-deny 0.20.2 0.19.0

lint: tools $(PAGE_PACKAGES)
	scripts/check-source.sh
	scripts/check-setup.sh
	scripts/requirements.sh check
	scripts/check-alerts.sh
	npm --prefix $(PAGE) run lint
	cargo fmt --all --check
	cargo clippy --locked --workspace --all-targets --features leasehold-tests/peers -- -D warnings
	cargo clippy $(SWITCHES) -- -D warnings
	cargo deny --locked --log-level warn check --hide-inclusion-graph bans licenses sources

unit: tools
	cargo $(UNIT)

# The tests of upgrades need the released program. It is built before any test judges how long clients wait.
whole: tools
	cargo $(WHOLE) --no-run
	@scripts/released-program.sh || true
	$(MEANWHILE) cargo $(WHOLE); ended=$$?; wait; exit $$ended

# These two take the program that `whole` or `build` has left.
browser: $(PAGE_PACKAGES)
	@scripts/setup.sh browser
	@test -x "$(LEASEHOLD)" || $(MAKE) --no-print-directory build
	LEASEHOLD="$(LEASEHOLD)" PICTURES="$(abspath $(PICTURES))" npm --prefix $(PAGE) test

manual:
	@test -x "$(LEASEHOLD)" || $(MAKE) --no-print-directory build
	scripts/check-manual.sh "$(LEASEHOLD)"

alerts: build
	@scripts/setup.sh alerts
	scripts/fire-alerts.sh "$(LEASEHOLD)"

sabotage: tools
	cargo $(SABOTAGE)

report:
	@scripts/test-report.sh

soak:
	LEASEHOLD_SOAK_SECS=$(if $(SOAK_SEEDS),,$(SOAK_SECS)) LEASEHOLD_SOAK_SEEDS=$(SOAK_SEEDS) \
		cargo test --release --locked --workspace --test soak -- --nocapture

nemesis: build
	LEASEHOLD_NEMESIS_SECS=$(NEMESIS_SECS) LEASEHOLD_NEMESIS_ROUNDS=$(NEMESIS_ROUNDS) LEASEHOLD_NEMESIS_SEED=$(NEMESIS_SEED) \
		cargo test --release --locked --workspace --test nemesis -- --nocapture

moving: build
	@scripts/setup.sh moving
	LEASEHOLD_MOVED_LEASES=$(MOVED_LEASES) \
		cargo test --release --locked --workspace --test moving --test moving_databases -- --nocapture --test-threads 1 --skip mysql
	@# Kea is too slow with MariaDB to give so many leases.
	cargo test --release --locked --workspace --test moving_databases -- --nocapture mysql

neighbours: build
	@scripts/setup.sh test
	cargo test --release --locked --workspace --test neighbours -- --nocapture --test-threads 1

administering: tools
	@scripts/setup.sh test
	@scripts/rocksdb.sh
	LEASEHOLD_GROWING_RATE=2000 LEASEHOLD_PAGED_LEASES=1000000 LEASEHOLD_LEADERS_KILLED=10 \
		cargo $(WHOLE) --no-capture -E 'binary(operations) & test(/^(api|growing|doctor)::/)'

fuzz:
	scripts/fuzz.sh $(FUZZ_SECS)

# The program that runs the others computes nothing, so it is not optimised.
bench: build
	@scripts/setup.sh bench
	cargo build --release --locked --workspace --bins --features leasehold-tests/peers --config profile.release.package.leasehold-tests.opt-level=0
	$(CARGO_TARGET_DIR)/release/peers $(BENCH_ARGS)

bench-parts: build
	cargo bench --profile release --locked --workspace --bench packet_path --bench apply -- --noplot
	$(LEASEHOLD) bench avalanche --runs 3
	cargo test --release --locked --workspace --test latency -- --nocapture
endif
