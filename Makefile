# The commands of this project. `make help` lists them.

SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
CARGO ?= cargo
export CARGO_TARGET_DIR ?= $(CURDIR)/target
# Tests and checks must not reach the clusters of the developer.
ifneq ($(MAKECMDGOALS),run)
export LEDGERMQ_PROFILES_FILE := /dev/null
unexport LEDGERMQ_PROFILE
endif
LEDGERMQ := $(CARGO_TARGET_DIR)/release/ledgermq
JEPSEN := $(CARGO_TARGET_DIR)/release/jepsen
ORACLE := python3 -B jepsen/oracle/run.py --binary $(LEDGERMQ)

COMMANDS := help run build test lint proof fuzz interop check measure console package release
WITH_SUITES := proof interop check measure

# A suite is a target COMMAND-SUITE with a help text. scripts/check/docs.py finds suites in the same way.
HELP_MARK := \#\#
suites = $(shell sed -n 's/^$(1)-\([a-z]*\):.*$(HELP_MARK) .*/\1/p' $(MAKEFILE_LIST))
# The target of the suite that SUITE or the default names. Make expands this for every goal, so only a typed command may fail.
chosen = $(if $(filter $(1),$(MAKECMDGOALS)),$(call known,$(1),$(or $(SUITE),$(2))))
known = $(if $(filter-out $(call suites,$(1)),$(or $(2),none)), \
  $(error $(if $(2),unknown suite "$(2)": )`make $(1)` needs SUITE=NAME, one of: $(call suites,$(1))),$(addprefix $(1)-,$(2)))

# Otherwise `make test SUITE=console` would silently run something else. A recursive make inherits SUITE, and must ignore it.
ifeq ($(MAKELEVEL):$(origin SUITE):$(filter $(WITH_SUITES),$(MAKECMDGOALS)),0:command line:)
$(error only these commands have suites: $(WITH_SUITES))
endif

.DEFAULT_GOAL := help
.PHONY: $(COMMANDS) $(foreach command,$(WITH_SUITES),$(addprefix $(command)-,$(call suites,$(command))))
.PHONY: about-run proof-push proof-planted install test-tools broker upgrade-test format planted interop-checks peers-checks oracle-checks runner-checks
.PHONY: model simulate kubernetes statefulset machines peers benchmarks

help: ## List the commands and their suites
	@for command in $(COMMANDS); do \
	  awk -F ':.*## ' -v command=$$command '$$1 == command { printf "make %-19s %s\n", $$1, $$2 } \
	    NF > 1 && sub("^" command "-", "", $$1) { printf "  SUITE=%-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST); \
	done

run: about-run broker ## Install missing tools, build, and start one node (ARGS="--data DIR")
	@$(LEDGERMQ) dev $(ARGS)

about-run:
	@echo "This compiles LedgerMQ, then runs a broker for this machine until Ctrl-C. The broker prints what to type next."

# All builds name the whole workspace and the same profile: otherwise libraries get other features, and are compiled again.
WORKSPACE := --release --locked --workspace
# With PLANTED=yes the broker has planted bugs that can be switched on. `.ci/run` sets it, so that one build serves all its steps.
BUILT := $(WORKSPACE) $(if $(filter-out no,$(PLANTED)),--features ledgermq/planted-bugs)
# The simulation and the model share one build of `store` and `machine`.
SIMULATED := $(WORKSPACE) --features raft/simulation,life-cycle-model/checker

build: broker ## Build ledgermq, and the tools jepsen and chaos
	@$(CARGO) build $(BUILT)

test: test-tools build interop-checks peers-checks oracle-checks runner-checks ## Run all tests of the workspace, and a few programs of the oracle (ARGS="--only TEXT")
	@$(CARGO) test $(BUILT) --doc -- --quiet
	@scripts/check/tests.py $(ARGS) -- $(BUILT)
	@$(ORACLE)

lint: install format ## Check formatting, Clippy, documents, licences and advisories
	@scripts/check/lint.sh
	@scripts/check/advisories.sh

proof: $(call chosen,proof,standard) ## Test clusters under faults (default: SUITE=standard)

proof-standard: proof-model proof-simulation build planted test-tools ## Test simulated and real clusters under faults, and that planted bugs are found: 40 minutes
	@$(MAKE) --no-print-directory -j2 proof-push proof-planted
	@$(ORACLE) --minutes 10 --seeds 1

# Both mostly wait for the effects of faults, so they run in parallel.
proof-push:
	@$(JEPSEN) suite --tier push --binary $(LEDGERMQ) --out $(CARGO_TARGET_DIR)/jepsen
	@$(JEPSEN) run --nodes 5 --nemesis kill-zone --seconds 20 --seed 1 --binary $(LEDGERMQ) --out $(CARGO_TARGET_DIR)/jepsen

proof-planted:
	@$(JEPSEN) planted --push --jobs 2 --binary $(LEDGERMQ)-planted --out $(CARGO_TARGET_DIR)/jepsen

proof-model: install ## Try the decisions of founding, joining and moving in every order (ARGS=2: two faults in one history)
	@$(CARGO) build $(SIMULATED) --bin model
	@$(CARGO_TARGET_DIR)/release/model $(ARGS)

# Uses a build of tokio with simulated time and with random numbers from the seed: see .cargo/rustc-wrapper.
proof-simulation: install test-tools ## Test whole clusters in one process, deterministic for a seed (SIMULATION_SEEDS=1..51, or long)
	@$(CARGO) test $(SIMULATED) --test simulation $(ARGS)

proof-oracle: build oracle-checks ## Compare real nodes with a model of the broker, on new random programs: an hour (ARGS="--minutes 5")
	@$(ORACLE) --minutes 60 $(ARGS)

proof-long: build planted test-tools ## Test every workload under every fault: more than an hour (ARGS="--nodes 5")
	@$(JEPSEN) suite --tier long --binary $(LEDGERMQ) --out $(CARGO_TARGET_DIR)/jepsen $(ARGS)

fuzz: install ## Fuzz one of api/fuzz/fuzz_targets for SECONDS (TARGET=sql SECONDS=3600)
	@scripts/check/fuzz.sh $(or $(TARGET),sql) $(or $(SECONDS),60)

interop: $(call chosen,interop,clients) ## Test the official clients and tools of RocketMQ (default: SUITE=clients)

interop-clients: build interop-checks ## Test all official clients with three nodes, while leaders are killed (only those of RocketMQ 5: ARGS="--language go")
	@python3 -B interop/run.py --binary $(LEDGERMQ) $(ARGS)
	@$(if $(ARGS),,$(MAKE) --no-print-directory interop-older interop-spring interop-ecosystem)

interop-older: build ## Test the official clients of RocketMQ 4 with three nodes, while leaders are killed, and mqadmin
	@python3 -B interop/rocketmq4.py --binary $(LEDGERMQ) $(ARGS)
	@python3 -B interop/rocketmq4_admin.py --binary $(LEDGERMQ) $(ARGS)

interop-spring: build ## Test the RocketMQ starter for Spring Boot with three nodes, while the leader is killed
	@python3 -B interop/spring.py --binary $(LEDGERMQ) $(ARGS)

interop-dashboard: build ## Test the pages of the RocketMQ Dashboard with three nodes (ARGS="--jar FILE")
	@python3 -B interop/dashboard.py --binary $(LEDGERMQ) $(ARGS)

# As for `measure-peers`: standard output has only the results, and a binary that ARGS names is not built.
interop-tier: ## Read a tiered topic back that is far larger than the disks, with an official client (ARGS="--gib 50": 40 minutes)
	@$(if $(findstring --binary,$(ARGS)),true,$(MAKE) --no-print-directory build >&2)
	@python3 -B interop/tier.py --binary $(LEDGERMQ) $(ARGS)

interop-zones: build interop-checks ## Kill each of three zones with two nodes each, under an official client (ARGS="--language go")
	@python3 -B interop/zones.py --binary $(LEDGERMQ) $(ARGS)

interop-moving: build ## Move topics and a consumer group from Apache RocketMQ 5 with a mirror, and compare each message
	@python3 -B interop/mirror_from_rocketmq.py --binary $(LEDGERMQ) $(ARGS)

interop-ecosystem: build interop-checks ## Test other people's clients and frameworks with three nodes (ARGS="--program dotnet")
	@python3 -B interop/ecosystem/run.py --binary $(LEDGERMQ) $(ARGS)

interop-differential: build ## Compare the answers to requests of RocketMQ 4 with those of Apache RocketMQ (ARGS="--seed 2")
	@python3 -B interop/differential/compare.py --binary $(LEDGERMQ) $(ARGS)

interop-workers: build ## Test the workers for Rust, Python, TypeScript and the shell, while leaders and workers are killed (ARGS="--worker python")
	@python3 -B interop/workers/run.py --binary $(LEDGERMQ) $(ARGS)

interop-generated: build ## Generate clients for Go and Python from the OpenAPI file, and run them
	@python3 -B interop/generated/run.py --binary $(LEDGERMQ) $(ARGS)

interop-tools: ## Only download and build the official clients
	@python3 -B interop/run.py --prepare-only $(ARGS)

check: $(call chosen,check) ## Check one part of the product as its users run it

check-readme: build ## Type the commands of README.md and of the pages for new users, and run the programs of docs/clients.md
	@python3 -B scripts/check/readme.py --binary $(LEDGERMQ) $(ARGS)

check-fixtures: build ## Run the fixtures of docs/testing.md with pytest and JUnit
	@python3 -B scripts/check/fixtures.py --binary $(LEDGERMQ) $(ARGS)

check-console: build ## Test the console in Chromium with real clusters, and the HTTP API with invalid requests
	@scripts/check/console.sh $(LEDGERMQ) $(ARGS)

check-backup: build ## Test backups of three nodes under load, to a directory and to S3: restore, and compare each message
	@python3 -B scripts/check/backup.py --binary $(LEDGERMQ) --tools $(CARGO_TARGET_DIR)/backup-tools $(ARGS)

check-observability: build ## Test alerts and dashboards with three nodes and Prometheus: each alert must fire in its fault
	@python3 -B scripts/check/observability.py --binary $(LEDGERMQ) $(ARGS)

check-deploy: ## Check the Helm chart, the manifests, the Compose file and the systemd unit
	@scripts/check/deploy.sh

check-image: ## Build the image from the binary without Docker, and run it (root; ARGS="--binary FILE")
	@scripts/check/image.sh $(ARGS)

check-kubernetes: build ## Test the chart on a real Kubernetes, with protection and an official client (root; ARGS="--short")
	@python3 -B interop/kubernetes/bench.py --binary $(LEDGERMQ) $(ARGS)

check-release: build ## Test a release with a temporary key: it must verify and pass lintian (ARGS=FILE adds an arm64 binary)
	@scripts/check/release.sh $(LEDGERMQ) $(ARGS)

measure: $(call chosen,measure) ## Measure speed or availability

# Standard output has only the results. A binary that ARGS names is not built.
measure-peers: peers-checks ## Measure Kafka and NATS beside LedgerMQ (ARGS="--quick --binary FILE"; "--others": RabbitMQ, RocketMQ, fsync)
	@$(if $(findstring --binary,$(ARGS)),true,$(MAKE) --no-print-directory build >&2)
	@python3 -B scripts/measure/peers/run.py --binary $(LEDGERMQ) $(ARGS)

measure-benchmarks: ## Take the figures of docs/internals/benchmarks.md in one run: an hour (ARGS="--binary FILE --out DIR"; "--list")
	@$(if $(findstring --binary,$(ARGS))$(findstring --list,$(ARGS)),true,$(MAKE) --no-print-directory build >&2)
	@python3 -B scripts/measure/benchmarks.py --binary $(LEDGERMQ) $(ARGS)

measure-machines: build ## Measure the pauses of clients while one of three machines fails (root; ARGS="--rounds 15")
	@python3 -B interop/machines/measure.py --binary $(LEDGERMQ) $(ARGS)

console: ## Build the console's files from api/console/src (needs Node.js; building the broker does not)
	@scripts/install/console-tools.sh
	@cd api/console && npm run --silent check && npm run --silent build

package: install ## Create an optimized binary for this processor in dist/, as a tarball and a Debian package, and the client packages
	@binary=$$(scripts/release/build.sh --untrained); scripts/release/release.sh --binary "$$binary" $(ARGS)

# On x86_64 a release also has a cross-compiled binary for arm64, which must pass scripts/check/arm64.sh. `ARM64=` leaves it out.
ARM64 ?= $(filter x86_64,$(shell uname -m))

release: install ## The same with profile-guided optimization, and for arm64, too (RELEASE_KEY=FILE signs)
	@echo "A release compiles LedgerMQ twice, and runs it under load in between. \`make package\` compiles it once."
	@$(if $(ARM64),echo "Then it is compiled once more, for arm64. To leave arm64 out: make release ARM64=")
	@binary=$$(scripts/release/build.sh); \
	  $(if $(ARM64),arm64=$$(scripts/release/build-arm64.sh); scripts/check/arm64.sh "$$binary" "$$arm64";) \
	  scripts/release/release.sh --binary "$$binary" $(if $(ARM64),--binary "$$arm64") $(ARGS)

# Steps of the commands above. `make help` does not list them.

install:
	@scripts/install/build-tools.sh

broker: install
	@echo "Compiling LedgerMQ takes $(if $(wildcard $(LEDGERMQ)),seconds if little has changed,7 to 20 minutes on two cores the first time). Cargo shows the progress."
	@$(CARGO) build $(BUILT) --bin ledgermq
	@echo "built $(LEDGERMQ)"

test-tools:
	@scripts/install/test-tools.sh

format:
	@scripts/check/format.sh

# The broker with planted bugs that can be switched on. Built next to the shipped binary, with the same dependencies.
planted: install
	@$(CARGO) build $(WORKSPACE) --features ledgermq/planted-bugs --bin ledgermq-planted

interop-checks:
	@cd interop && python3 -B -m unittest -q test_checks test_rocketmq4 test_tier
	@cd interop/ecosystem && python3 -B -m unittest -q test_report

peers-checks:
	@cd scripts/measure/peers && python3 -B -m unittest -q test_results

oracle-checks:
	@cd jepsen/oracle && python3 -B -m unittest -q test_oracle

upgrade-test:
	@scripts/check/upgrade.sh $(BUILT)

runner-checks:
	@cd scripts/check && python3 -B -m unittest -q runner.test_runner test_build_flags test_continuing
	@cd scripts && python3 -B -m unittest -q testbench.test_free_ports

# Short and earlier names, which scripts may use.
model: proof-model
simulate: proof-simulation
kubernetes statefulset: check-kubernetes
machines: measure-machines
peers: measure-peers
benchmarks: measure-benchmarks
