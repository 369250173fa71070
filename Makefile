# Two commands on a fresh machine with Python 3.15+ and make: `make demo` and `make test`.
PYTHON ?= python3
VENV ?= .venv
BIN := $(VENV)/bin
DEV_LOCK = locks/requirements-dev.lock
# Most modules of the packages are never imported; the others are compiled when they are.
PIP := $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile
# uv takes a tenth of pip's time.  It uses pip's index; pip takes over where that is not enough.
INDEX = $${PIP_INDEX_URL:-$$($(BIN)/python -m pip config get global.index-url 2>/dev/null)}
install = index=$(INDEX); $(BIN)/uv pip install --quiet --python $(BIN)/python \
	$${index:+--default-index "$$index"} $(1) || $(PIP) $(1)
COMPILE_IMPORTS = $(BIN)/python -c \
  'import podwire.cluster.components.controlplane, podwire.cluster.components.preload'
# Tests start many processes: without bytecode each of them would recompile everything.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help affected record-runs search-examples source-rules \
  setup demo test test-all test-rest test-compose test-compiled test-lowest test-macos test-chart thorough unit \
  test-newest readme-examples gate-unit gate-unit-first gate-unit-second gate-clusters check static-checks \
  test-serial test-simulations test-peers test-processes peers-interop peers-upstream peers-builds \
  lint wording types python-types dashboard-types contracts coverage mutants torture judge dump-judge routing-judge \
  tcp-judge tcp-judge-record \
  soak socket-judge fault-judge component-judge kubelet-judge kubelet-judge-record request-judge patch-judge differential conformance upstream clients \
  docs docs-serve site generate screenshots terminal-picture animation lesson-picture \
  bench bench-figures bench-page bench-quick \
  compiled pure wheel clean

setup: $(VENV)/.installed ## Create the virtual environment, with the locked dependencies

# An environment that has only the installers.
$(VENV)/.created: $(DEV_LOCK)
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 15))' || \
	  { echo "podwire needs Python 3.15 or newer; set PYTHON=..." >&2; exit 2; }
	@# A zip archive turns these links into text files and an sdist omits them; mypy needs them.
	@for name in emulator agents etcd; do \
	  [ -d podwire/$$name ] || ln -sf ../$$name podwire/$$name || exit; done
	$(PYTHON) -m venv $(VENV)
	@# Compile bytecode concurrently: with PYTHONDONTWRITEBYTECODE, no start would write it.
	@$(BIN)/python -m compileall -q podwire podwire/emulator/ podwire/agents/ podwire/etcd/ & \
	  awk '/^[a-z]/ { is_uv = /^uv==/ } is_uv' $(DEV_LOCK) | \
	  $(PIP) --require-hashes -r /dev/stdin && wait $$!
	@touch $@

# Podwire and what it needs to run, without the development tools.  The build backend is installed
# in a temporary environment.
$(VENV)/.runtime: export UV_BUILD_CONSTRAINT = $(DEV_LOCK)
$(VENV)/.runtime: $(VENV)/.created locks/requirements.lock pyproject.toml
	@echo "Installing Podwire and its dependencies in $(VENV)"
	@$(call install,--require-hashes -r locks/requirements.lock)
	@$(call install,--no-deps -e .)
	@$(COMPILE_IMPORTS)
	@touch $@

$(VENV)/.installed: $(VENV)/.created pyproject.toml
	$(call install,--require-hashes -r $(DEV_LOCK))
	$(call install,--no-deps --no-build-isolation -e .)
	@$(COMPILE_IMPORTS)
	@touch $@ $(VENV)/.runtime

FIRST_TARGETS = setup demo affected test check generate
help: ## List these targets
	@awk -F ':.*## ' -v first="$(FIRST_TARGETS)" \
	  '/^[a-z-]+:.*## / { lines[$$1] = sprintf("%-20s %s", $$1, $$2); names[++total] = $$1 } \
	   END { count = split(first, firsts, " "); \
	         for (i = 1; i <= count; i++) { print lines[firsts[i]]; delete lines[firsts[i]] } \
	         print "\nLess often:"; \
	         for (i = 1; i <= total; i++) if (names[i] in lines) print lines[names[i]] }' \
	  $(MAKEFILE_LIST)

demo: $(VENV)/.runtime ## Follow a request through flannel, Calico and gossip
	$(BIN)/podwire demo --overview

# Every step runs even if an earlier one fails, and any failure fails the target.
STEPS = $(MAKE) --no-print-directory --keep-going
CONCURRENT_STEPS = $(STEPS) --jobs --output-sync=target
# A target that is SUMMARIZED ends with a table of its TIMED commands, and the count of all their tests.
SUMMARIZED = $(BIN)/python -m tools.suite.steps summarize
TIMED = $(BIN)/python -m tools.suite.steps run $@
# SHARD=k/n selects a share of the test files, and with $(call in_shard,STEPS) of the other steps.
SHARDS = $(BIN)/python -m tools.suite.shards "$(SHARD)"
in_shard = setup $(if $(SHARD),$$($(SHARDS) $(1)),$(1))
HYPOTHESIS_PROFILE ?= brief
PYTEST = $(TIMED) $(BIN)/python -m pytest --quiet --hypothesis-profile $(HYPOTHESIS_PROFILE) \
  $(if $(SHARD),--shard $(SHARD)) $(PYTEST_ARGS)
CPUS = $(shell nproc 2>/dev/null || sysctl -n hw.ncpu)
# $(call workers,N): the tests of a file share a cluster, so they stay on one worker.  A worker that
# dies fails the run and is not replaced, because xdist would run its last test again.
workers = -n $$(($(1) > 1 ? $(1) : 0)) --maxprocesses 8 --dist loadfile --no-loadscope-reorder \
  --max-worker-restart 0

# The gate.  Tiers are paths, so a worker imports only the tests of its tier.
GATE_UNIT = tests/unit tests/property
# Half of their elapsed time.  That is less than half of the CPU time, because these also wait.
GATE_UNIT_FIRST = tests/unit/agents tests/unit/emulator/kube tests/unit/emulator/userland tests/unit/emulator/net
# Whole clusters: each pod network and kind of fault, both tutorials, standalone components, the
# pytest plugin and the released manual.
GATE_CLUSTERS = \
  tests/e2e/networks/test_fault_recovery.py \
  tests/sim/cluster/test_incidents.py \
  tests/e2e/docs/test_tutorial_coreos.py \
  tests/e2e/docs/test_typed_calico_tutorial.py \
  tests/e2e/networks/test_calico_components.py \
  tests/e2e/testing/test_python_cluster.py \
  tests/released/test_cluster_files.py \
  tests/released/test_manual.py \
  tests/released/test_upgrade_steps.py
GATE = $(GATE_UNIT) $(GATE_CLUSTERS)
# The gate finds only these programs of the host, so it cannot come to depend on an installed peer.
HOST_PROGRAMS = basename bash cat cp dirname env grep sed sh sleep
GATE_PATH = PATH="$(abspath $(BIN)):$(abspath $(VENV))/host-programs"

test: setup ## Run the gate: the unit tests, and whole clusters of each pod network
	@$(SUMMARIZED) $(CONCURRENT_STEPS) gate-unit gate-clusters

check: setup ## Run the gate and the static checks, before a commit
	@$(SUMMARIZED) $(STEPS) --jobs 1 static-checks test

STATIC_CHECKS = lint python-types contracts docs
static-checks: setup ## Run the linters, mypy, the import contracts and the check of the manual's links
	@$(SUMMARIZED) $(STEPS) --jobs $(CPUS) --output-sync=target $(call in_shard,$(STATIC_CHECKS))

# Each half gets half of the CPUs, so two CPUs need no xdist.  With so many short tests, its reports
# and the collection of all tests by each worker take a tenth of the time.
gate-unit: gate-unit-first gate-unit-second

gate-unit-first: UNIT_PATHS = $(GATE_UNIT_FIRST)
gate-unit-second: UNIT_PATHS = $(addprefix --ignore=,$(GATE_UNIT_FIRST)) $(GATE_UNIT)
gate-unit-first gate-unit-second: $(VENV)/host-programs
	$(GATE_PATH) $(PYTEST) $(call workers,$(CPUS) / 2) -m "not serial" $(UNIT_PATHS)

gate-clusters: $(VENV)/host-programs
	$(GATE_PATH) $(PYTEST) $(call workers,$(CPUS)) -m "not serial" $(GATE_CLUSTERS)

$(VENV)/host-programs: Makefile | setup
	@rm -rf $@ && mkdir $@
	@for name in $(HOST_PROGRAMS); do ln -s "$$(command -v $$name)" $@/$$name || exit; done

test-all: setup ## Run the static checks and all tests (needs root and .ci/install-peers)
	@$(SUMMARIZED) $(STEPS) --jobs 1 check test-rest

# One tier at a time, so that tests with real timers do not compete with simulations.
test-rest: setup ## Run the four tiers that the gate leaves out
	@$(SUMMARIZED) $(STEPS) --jobs 1 test-serial test-simulations test-peers test-processes

SUITE = tests examples
SIMULATIONS = tests/sim
INTEROP = tests/interop
UPSTREAM = tests/upstream
REST_PYTEST = $(PYTEST) -m "not serial" $(addprefix --ignore=,$(GATE))

test-serial: setup ## Run the tests that measure time, while nothing else runs
	$(SUMMARIZED) $(PYTEST) -m serial $$(grep -rlF --include='test_*.py' mark.serial $(SUITE))

# The largest simulations compute for minutes, so they need a longer timeout.
test-simulations: setup ## Run the tests in virtual time
	PYTEST_TIMEOUT=900 $(SUMMARIZED) $(REST_PYTEST) $(call workers,$(CPUS)) $(SIMULATIONS)

test-peers: setup ## Test with real programs, the real control plane, Compose and the lowest dependencies
	@$(SUMMARIZED) $(CONCURRENT_STEPS) peers-interop peers-upstream peers-builds

peers-interop:
	$(REST_PYTEST) $(call workers,$(CPUS)) $(INTEROP)

# In one process, these files share one real control plane.
peers-upstream:
	$(REST_PYTEST) $(UPSTREAM)

# Only a thorough run repeats the packet tests after minutes of compiling, and the search examples.
IS_THOROUGH = $(filter-out brief quick,$(HYPOTHESIS_PROFILE))
PEER_BUILDS = test-compose test-lowest dashboard-types $(if $(IS_THOROUGH),test-compiled search-examples)
peers-builds:
	@$(STEPS) --jobs 1 $(call in_shard,$(PEER_BUILDS))

# Two workers for each CPU, because many of these tests wait for timers.
test-processes: setup ## Run all other tests, most of which start clusters of processes
	$(SUMMARIZED) $(REST_PYTEST) $(call workers,$(CPUS) * 2) \
	  $(addprefix --ignore=,$(SIMULATIONS) $(INTEROP) $(UPSTREAM)) $(SUITE)

# compose.yaml on the host's Docker engine, or as root on a private one.
test-compose: setup ## Test compose.yaml on a Docker engine
	PATH="$(abspath $(BIN)):$$PATH" $(TIMED) tests/compose/run --quiet \
	  --hypothesis-profile $(HYPOTHESIS_PROFILE) $(PYTEST_ARGS)

test-lowest: setup ## Test with the lowest versions of the dependencies
	PATH="$(abspath $(BIN)):$$PATH" HYPOTHESIS_PROFILE=$(HYPOTHESIS_PROFILE) $(TIMED) tests/lowest/run

test-newest: setup ## Test with the newest allowed versions of the dependencies
	PATH="$(abspath $(BIN)):$$PATH" tests/newest/run PYTHON=$(abspath $(BIN))/python

# The tests in the README and in the guides, as their readers run them.
readme-examples: setup
	$(PYTEST) tests/e2e/docs/test_documented_commands.py tests/e2e/docs/test_testing_guides.py \
	  -k "guide_on_tests or readmes_project or guide_to_virtual_time"

# Virtual time and the README's examples on macOS.  On Linux, tests/support/macos imitates it.
MACOS_PATHS = tests/sim tests/unit/emulator/base/test_linux.py tests/unit/emulator/net/stack tests/unit/emulator/userland \
  $(addprefix tests/e2e/testing/test_,determinism.py fault_search.py macos_real_time.py served_*.py virtual_plugin.py)
test-macos: setup ## Test on macOS, or under an imitation of it
	PYTHONPATH="$(abspath tests/support/macos/startup)" $(PYTEST) -p tests.support.macos.linux_only \
	  $(call workers,$(CPUS)) -m "not serial" $(MACOS_PATHS)

# Four times the random examples, and the tests marked "thorough": before a release, and after changes
# to the lower layers.
thorough: setup ## Run test-all with repetitions and more examples; resumes where it stopped [SHARD=k/n]
	@$(BIN)/python -m tools.suite.thorough $(if $(SHARD),--shard "$(SHARD)") -- \
	  $(STEPS) test-all HYPOTHESIS_PROFILE=$(or $(IS_THOROUGH),whole)

# With all of their runs; tests/e2e gives them fewer.
search-examples: setup ## Run the examples of fault search
	$(TIMED) $(BIN)/python -m pytest --quiet --timeout 0 examples/testing/search/test_*.py

# One process, because some of the selected tests may be serial.  JOBS=N starts workers.
affected: BASE ?= HEAD
affected: JOBS ?= 1
affected: SLOW ?= 0
affected: setup ## Run the fast tests of a change, and list the slower ones [BASE=HEAD] [SLOW=1]
	@$(BIN)/python -m tools.suite.affected --slow="$(SLOW)" -- "$(BASE)" \
	  $(PYTEST) $(call workers,$(JOBS))

record-runs: setup ## Record the packets' digests that a seed must reproduce
	$(BIN)/python -m tests.support.recorded_runs

# Branch coverage of the pure cores and the network stack, by the tests that run in one process.
coverage: setup ## Measure the branch coverage of the pure cores, into htmlcov/
	$(PYTEST) $(call workers,$(CPUS)) -m "not serial" --timeout 0 --cov --cov-report term --cov-report html \
	  tests/unit tests/property tests/sim

mutants: JOBS ?= $(CPUS)
mutants: setup ## List one-line bugs that the gate misses [BASE=COMMIT] [PACKAGE=PATH]
	$(BIN)/python -m tools.mutants $(PACKAGE) --jobs $(JOBS) $(if $(BASE),--since $(BASE)) \
	  $(if $(SAMPLE),--sample $(SAMPLE)) $(if $(SEED),--seed $(SEED)) $(if $(FOLDS),--folds $(FOLDS)) \
	  $(if $(SUMMARY),--summary) $(if $(TESTS),--tests $(TESTS))

lint: setup wording source-rules ## Check the style, the wording and the rules for the source
	$(TIMED) $(BIN)/ruff check .
	$(TIMED)-format $(BIN)/ruff format --check .

source-rules: setup
	$(TIMED) $(BIN)/python -m tools.source_rules.check

wording: setup ## Report non-standard terms, and an overlong README or manual
	$(TIMED) $(BIN)/python -m docs.tools.wording
	$(TIMED)-limits $(BIN)/python -m docs.tools.word_limits

# The documentation site, in dist/site.  A broken link or anchor fails the build.
MKDOCS = env NO_MKDOCS_2_WARNING=1 $(BIN)/python -m mkdocs
docs: setup ## Build the manual in dist/site, and check its links
	$(TIMED) $(MKDOCS) build

docs-serve: setup ## Serve the manual on localhost
	$(MKDOCS) serve

# The published site: the documentation, and below it the lessons that run in a browser.  The export
# needs Node.js and npm's registry, and comes second because MkDocs empties dist/site.
LESSONS_DIRECTORY = learn
site: setup ## Build the manual with the lessons for browsers
	SITE_LESSONS=$(LESSONS_DIRECTORY) $(MKDOCS) build
	$(BIN)/podwire learn export dist/site/$(LESSONS_DIRECTORY)

# The reference pages and the schema in docs/ that come from the code.  A test fails if one is stale.
generate: setup ## Regenerate the reference pages, the schema and the type stub
	$(BIN)/python -m docs.tools.generate

# The manual's pictures of the map, from real clusters; it needs Chromium.  GALLERY=DIR writes each
# pod network with 3, 30 and 300 nodes to DIR instead, and NODES="3 30" selects the sizes.
screenshots: setup ## Regenerate the pictures of the map [GALLERY=DIR]
	$(BIN)/python -m tools.screenshots $(if $(GALLERY),--gallery "$(GALLERY)") \
	  $(if $(NODES),--nodes $(NODES))

# The README's picture of terminals, from the panes of a real demo; it needs tmux.
terminal-picture: setup ## Regenerate the README's picture of terminals
	$(BIN)/python -m tools.screenshots.terminals

# The README's animation, from a run of the gossip demo; it needs Chromium.
animation: setup ## Regenerate the README's animation
	$(BIN)/python -m tools.screenshots.animation

# The manual's picture of a lesson in a browser; it needs Chromium, Node.js and npm's registry.
lesson-picture: setup ## Regenerate the picture of a lesson in a browser
	$(BIN)/python -m tools.screenshots.lesson

types: python-types dashboard-types ## Check the types of the Python code and the dashboard

python-types: setup
	$(TIMED) $(BIN)/mypy

dashboard-types: setup
	$(TIMED) tools/dashboard-types/run

# With a shared cache, the second run would take the first one's file times for its own.
contracts: setup ## Check the import contracts
	$(TIMED) $(BIN)/lint-imports
	$(TIMED)-cycles $(BIN)/lint-imports tools/import-cycles.toml \
	  --cache-dir .import_linter_cache/cycles

# During development: the tests that run in one process, with fewer examples of each property.
unit: HYPOTHESIS_PROFILE = quick
unit: setup ## Run the fast tests that start no process
	$(PYTEST) $(call workers,$(CPUS)) --capture=sys -m "not slow and not serial" \
	  tests/unit tests/property tests/sim

# Untrusted input: manifests, DNS messages, Corefiles, requests to etcd.
FUZZ := tests/property/apiserver/test_manifests.py tests/property/apiserver/test_hostile_requests.py

# Partitions and merges in virtual time: thousands of scenarios for each network.
PARTITIONS := tests/sim/networks/test_gossip_partitions.py tests/sim/networks/test_weave_addresses.py \
  tests/property/networks/test_weave_addresses.py

# Randomized fault tests with new seeds, and their outage limits.  SEED=… replays one.
torture: SECONDS ?= 3600
torture: setup ## Run randomized fault tests for hours [SECONDS=3600] [SEED=N]
	$(BIN)/python -m tests.generated.storms --seconds $(SECONDS) $(if $(SEED),--seeds $(SEED))
	$(if $(SEED),,$(BIN)/python -m tests.generated.storms.outages)
	$(if $(SEED),,$(BIN)/python -m tests.generated.storms.cycles)
	$(if $(SEED),,$(BIN)/python -m tests.generated.storms.recovery)
	$(if $(SEED),,$(BIN)/python -m tests.generated.storms.recovery --seconds 70)
	$(if $(SEED),,$(BIN)/python -m tests.generated.storms.clock)
	$(if $(SEED),,$(BIN)/python -m tests.generated.storms.churn)
	$(if $(SEED),,PODWIRE_TEST_BUSY_NODES=50 $(BIN)/pytest --timeout 0 tests/generated/storms/test_busy_cpus.py)
	$(if $(SEED),,$(BIN)/pytest --hypothesis-profile long --timeout 0 $(FUZZ) $(PARTITIONS))

# Scores trace and diagnose on generated faults, in about 6 s of CPU time for each.
judge: SEEDS ?= 0:200
judge: setup ## Score trace and diagnose on generated faults [SEEDS=0:200]
	$(BIN)/python -m tests.generated.diagnosis --seeds $(SEEDS) --jobs $(CPUS)

dump-judge: SEEDS ?= 0:40
dump-judge: setup ## Check that generated faults survive a dump [SEEDS=0:40]
	$(BIN)/python -m tests.generated.dumps --seeds $(SEEDS) --jobs $(CPUS)

# Judges gossip routing on generated graphs, in about four seconds of CPU time for each.
routing-judge: SEEDS ?= 0:1000
routing-judge: setup ## Test gossip routing on generated graphs [SEEDS=0:1000]
	$(BIN)/python -m tests.generated.routing --seeds $(SEEDS) --jobs $(CPUS)

# Other seeds than these first run on Linux, which needs root.
socket-judge: SEEDS ?= 0:200
socket-judge: setup ## Compare the sockets of served code with Linux [SEEDS=0:200]
	$(BIN)/python -m tests.generated.sockets --seeds $(SEEDS)

# Each seed gives every row other starting times and random numbers.
tcp-judge: SEEDS ?= 0
tcp-judge: setup ## Compare TCP on impaired links with Linux [SEEDS=0] [ROWS=REGEX]
	$(BIN)/python -m tests.generated.tcp --seeds $(SEEDS) --jobs $(CPUS) $(if $(ROWS),--rows '$(ROWS)')

# Takes up to five minutes, on an idle host.  With SEED, it only adds ten random rows.
tcp-judge-record: setup ## Record those figures on user-mode-linux [SEED=N]
	$(BIN)/python -m tests.generated.tcp.record $(if $(SEED),--held-out 10 --seed $(SEED))

# Each seed is a sample of the table of faults in which every pair of values occurs.
fault-judge: SEEDS ?= 0:5
fault-judge: setup ## Measure the effect of every fault from outside [SEEDS=0:5]
	$(BIN)/python -m tests.generated.faults --seeds $(SEEDS) --jobs $(CPUS)

# Overlapping faults on each pod network, in virtual time.
soak: SEEDS ?= 0:25
soak: setup ## Check that the pod networks recover from generated faults [SEEDS=0:25] [NETWORKS=…]
	$(BIN)/python -m tests.generated.soak --seeds $(SEEDS) --jobs $(CPUS) $(if $(NETWORKS),--networks $(NETWORKS))

patch-judge: SEEDS ?= 0:300
patch-judge: setup ## Compare generated patches with the real API server [SEEDS=0:300]
	$(BIN)/python -m tests.generated.patches --seeds $(SEEDS)

# Separately started components under generated faults.  A sequence mostly waits for timers.
component-judge: SEEDS ?= 0:5
component-judge: DRIVER ?= processes
component-judge: JOBS ?= $$(($(CPUS) * 2))
component-judge: setup ## Test separate components under faults [SEEDS=0:5] [DRIVER=processes]
	$(BIN)/python -m tests.generated.components --driver $(DRIVER) --seeds $(SEEDS) --jobs $(JOBS) \
	  $(if $(NETWORKS),--networks $(NETWORKS))

# The built-in control plane compared with the real one: all scenarios, or SCENARIOS, and SEEDS.
differential: SEEDS ?= 0:40
differential: setup ## Compare the built-in control plane with the real one [SEEDS=0:40]
	$(BIN)/python -m tests.generated.differential --seeds $(SEEDS) $(if $(SCENARIOS),--scenarios $(SCENARIOS))

# The built-in API server compared with the real one, in about a minute.
request-judge: SEEDS ?= 0:1000
request-judge: setup ## Compare generated requests with the real API server [SEEDS=0:1000]
	$(BIN)/python -m tests.generated.requests --seeds $(SEEDS)

# Pods, Services and DNS in virtual time, compared with the stored outcomes of real nodes.
KUBELET_JUDGE = status=0; set -f; for suite in $(or $(SUITES),pods services); do \
  PATH="$(abspath $(BIN)):$$PATH" python -m tests.generated.kubelet $(1) $$suite $(CASES) || status=1; \
  done; exit $$status
kubelet-judge: setup ## Compare the node with a real one's outcomes [SUITES=pods] [CASES=NAMES]
	@$(call KUBELET_JUDGE,compare)

# It needs root, micromamba and apt.
kubelet-judge-record: setup ## Record those outcomes on a real Kubernetes (needs root)
	@$(call KUBELET_JUDGE,record)

# Kubernetes' own tests, built from Debian's source package: half an hour, the first time more.
# SUITES="network apps" runs some of them.
conformance: setup ## Run Kubernetes' conformance tests [SUITES=NAMES]
	$(BIN)/python -m tests.conformance $(SUITES)

# All tests with the real control plane, in its oldest and newest tested version; it needs micromamba.
# PODWIRE_TEST_KUBERNETES=1.32 selects another version.
upstream: setup ## Test the oldest and the newest supported real control plane
	$(BIN)/python -m tests.support.upstream
	PODWIRE_TEST_SKIPS=fail $(BIN)/pytest -v tests/upstream

# Every version of kubectl and helm that conda-forge has, each some 100 MB; it needs micromamba.
clients: setup ## Test every available version of kubectl and Helm
	$(BIN)/python -m tests.support.client_versions --all
	PODWIRE_TEST_ALL_CLIENTS=1 $(BIN)/pytest -v tests/e2e/apiserver/test_client_versions.py

# The Helm chart on a real Kubernetes of three nodes, in namespaces.  It needs root, micromamba and apt.
test-chart: setup ## Test the Helm chart on a real Kubernetes (needs root)
	PATH="$(abspath $(BIN)):$$PATH" tests/chart/run python -m pytest -x -v tests/chart/scenario.py

# The packet tests, in a copy of the tree whose packet path is compiled.  It needs a C compiler.
COMPILED_PATHS = $(addprefix tests/unit/emulator/net/,stack netfilter sysctl wire test_byte_queue.py) \
  tests/property/net tests/sim/net/test_batches.py tests/sim/net/test_relay.py \
  tests/unit/cluster/client/test_packet_path.py
test-compiled: setup ## Run the packet tests with the compiled packet path
	$(TIMED) $(BIN)/python -m tests.support.net.compiled_copy --hypothesis-profile quick $(COMPILED_PATHS)

# Prints the startup and traffic tables of docs/benchmarks.md, in about three minutes.
bench: setup ## Print the benchmarks of startup and traffic
	$(BIN)/python -m tests.bench

# Prints its tables of large clusters, pods, Services and etcd: five minutes and 10 GB of memory.
bench-figures: setup ## Print the benchmarks of large clusters
	$(BIN)/python -m tests.bench figures

# Measures all of its tables, or those of SECTIONS, and writes them into the page and the README.
bench-page: setup ## Measure the benchmarks, and write them into the manual [SECTIONS=NAMES]
	$(BIN)/python -m tests.bench.results --write $(SECTIONS)

# The working tree compared with a commit, in two minutes; more SECONDS narrow the intervals.
bench-quick: BASE ?= HEAD
bench-quick: setup ## Compare this tree's speed with a commit's [BASE=HEAD]
	$(BIN)/python -m tests.bench.quick $(BASE) $(if $(SECONDS),--seconds $(SECONDS))

# The packet path in C, next to its sources: three minutes.  Python then ignores changes to those
# until "make pure" or the next "make compiled".
compiled: setup ## Compile the packet path to C extensions
	$(BIN)/python hatch_build.py

pure: ## Remove the compiled packet path
	find emulator \( -name '*.so' -o -name 'compiled.*.sha256' \) -delete

# The pure wheel, and one with the packet path in C for the Python of this environment.
wheel: setup ## Build the pure and the compiled wheel
	$(BIN)/hatchling build -t wheel
	HATCH_BUILD_HOOK_ENABLE_CUSTOM=1 $(BIN)/hatchling build -t wheel

clean: pure ## Remove the virtual environment, builds and caches
	rm -rf $(VENV) dist .mypy_cache .ruff_cache .pytest_cache .import_linter_cache .hypothesis \
	  .coverage htmlcov
