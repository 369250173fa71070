# Two commands on a fresh machine with Python 3.11+ and make: `make demo` and `make test`.
PYTHON ?= python3
VENV ?= .venv
BIN := $(VENV)/bin
# Most modules of the packages are never imported; the others are compiled when they are.
PIP := $(BIN)/python -m pip install --quiet --disable-pip-version-check --no-compile
# uv takes a tenth of pip's time.  It is told pip's index; pip takes over where that is not enough.
INDEX = $${PIP_INDEX_URL:-$$($(BIN)/python -m pip config get global.index-url 2>/dev/null)}
install = index=$(INDEX); $(BIN)/uv pip install --quiet --python $(BIN)/python \
	$${index:+--default-index "$$index"} $(1) || $(PIP) $(1)
# Tests start many processes: without bytecode each of them would compile everything anew.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: demo test thorough lint types contracts suite suite-parallel suite-serial coverage unit setup \
  torture conformance clients bench bench-figures bench-quick compiled pure wheel clean wording docs docs-serve generate \
  python-types dashboard-types screenshots test-chart test-compiled

setup: $(VENV)/.installed

$(VENV)/.installed: requirements-dev.lock pyproject.toml
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || \
	  { echo "podwire needs Python 3.11 or newer; set PYTHON=..." >&2; exit 2; }
	@# A zip archive turns these links into text files and an sdist omits them; mypy needs them.
	@for name in emulator agents etcd; do \
	  [ -d podwire/$$name ] || ln -sf ../$$name podwire/$$name || exit; done
	$(PYTHON) -m venv $(VENV)
	@# Meanwhile bytecode is made: where PYTHONDONTWRITEBYTECODE is set, no start would make it.
	$(BIN)/python -m compileall -q podwire podwire/emulator/ podwire/agents/ podwire/etcd/ & \
	  awk '/^[a-z]/ { is_uv = /^uv==/ } is_uv' requirements-dev.lock | \
	  $(PIP) --require-hashes -r /dev/stdin && wait $$!
	$(call install,--require-hashes -r requirements-dev.lock)
	$(call install,--no-deps --no-build-isolation -e .)
	@$(BIN)/python -c 'import podwire.emulator.cluster.components.controlplane, podwire.emulator.cluster.components.preload'
	@touch $@

demo: setup
	$(BIN)/podwire demo

# Every step runs even if an earlier one fails, and any failure fails the target.
STEPS = $(MAKE) --no-print-directory --keep-going
PATHS = tests examples
HYPOTHESIS_PROFILE ?= brief
# One worker per CPU.  Tests of one file share a cluster, so a file stays on one worker.
WORKERS = $(shell nproc)
PYTEST = $(BIN)/python -m pytest --hypothesis-profile $(HYPOTHESIS_PROFILE)
BY_FILE = --dist loadfile --no-loadscope-reorder
PARALLEL = -n $(WORKERS) --maxprocesses 8 $(BY_FILE)
# Additional workers, which run only the files that mostly wait for timers.
WAITING_WORKERS = 1
WAITING_FILES = tests/support/scheduling/waiting_files.txt
# And those with a low priority, which run only the files that do not depend on speed.
BACKGROUND_WORKERS = 1
BACKGROUND_FILES = tests/support/scheduling/background_files.txt
SCHEDULED = $(PYTEST) -p tests.support.scheduling.plugin
ALL_WORKERS = --waiting-workers $(WAITING_WORKERS) --waiting-files=$(WAITING_FILES) \
  --background-workers $(BACKGROUND_WORKERS) --background-files=$(BACKGROUND_FILES) \
  -n $$(($(WORKERS) + $(WAITING_WORKERS) + $(BACKGROUND_WORKERS))) --maxprocesses 8 $(BY_FILE)

# The static checks use the CPU time that the parallel tests leave, and end before the serial ones.
CHECKS = lint types contracts docs $(MORE_CHECKS)
test: setup
	@nice -n 5 $(STEPS) $(CHECKS) & $(STEPS) suite-parallel; parallel=$$?; wait $$!; checks=$$?; \
	  $(STEPS) suite-serial; serial=$$?; \
	  echo "exit codes: static checks $$checks, parallel tests $$parallel, serial tests $$serial"; \
	  [ $$checks$$parallel$$serial = 000 ]

# Four times the random examples: before a release, and after changes to the lower layers.
thorough: setup
	@$(STEPS) test HYPOTHESIS_PROFILE=whole
	$(PYTEST) --timeout 0 examples/testing/search/test_*.py

suite: setup
	@$(STEPS) --jobs 1 suite-parallel suite-serial

# A worker that dies fails the run and is not replaced: xdist would run its last test again.
suite-parallel: setup
	$(SCHEDULED) $(ALL_WORKERS) --max-worker-restart 0 -m "not serial" $(PATHS)

# Tests that measure time run while nothing else does.  Exit code 5: PATHS has no such test.
suite-serial: setup
	$(SCHEDULED) -m serial $(PATHS) || [ $$? -eq 5 ]

# Branch coverage of the pure cores and the network stack, by the tests that run in one process.
coverage: setup
	$(PYTEST) $(PARALLEL) -m "not serial" --timeout 0 --cov --cov-report term --cov-report html \
	  tests/unit tests/property tests/sim

lint: setup wording
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

# User-facing text uses the standard terms.
wording: setup
	$(BIN)/python -m docs.tools.wording

# The documentation site, in dist/site.  A broken link or anchor fails the build.
MKDOCS = NO_MKDOCS_2_WARNING=1 $(BIN)/python -m mkdocs
docs: setup
	$(MKDOCS) build

docs-serve: setup
	$(MKDOCS) serve

# The reference pages and the schema in docs/ that come from the code.  A test fails if one is stale.
generate: setup
	$(BIN)/python -m docs.tools.generate

# The manual's pictures of the map, from real clusters; it needs Chromium.  GALLERY=DIR writes each
# pod network with 3, 30 and 300 nodes to DIR instead, and NODES="3 30" selects the sizes.
screenshots: setup
	$(BIN)/python -m tests.screenshots $(if $(GALLERY),--gallery "$(GALLERY)") \
	  $(if $(NODES),--nodes $(NODES))

types: python-types dashboard-types

python-types: setup
	$(BIN)/mypy

dashboard-types:
	tests/dashboard-types/run

contracts: setup
	$(BIN)/lint-imports
	$(BIN)/lint-imports --config tests/import-cycles.toml

# While working: what runs inside one process, with fewer examples of each property.
unit: HYPOTHESIS_PROFILE = quick
unit: setup
	$(PYTEST) $(PARALLEL) --capture=sys -m "not slow and not serial" \
	  tests/unit tests/property tests/sim

# Whatever others may send: manifests, DNS messages, Corefiles, requests to etcd.
FUZZ := tests/property/apiserver/test_manifests.py tests/property/apiserver/test_hostile_requests.py

# Clusters that are cut apart and meet again, in virtual time: some thousand stories of each network.
PARTITIONS := tests/sim/networks/test_gossip_partitions.py tests/sim/networks/test_weave_addresses.py \
  tests/property/networks/test_weave_addresses.py

# Storms of faults with new seeds, and the figures that hold in them.  SEED=… plays one again.
torture: SECONDS ?= 3600
torture: setup
	$(BIN)/python -m tests.torture --seconds $(SECONDS) $(if $(SEED),--seed $(SEED))
	$(if $(SEED),,$(BIN)/python -m tests.torture.outages)
	$(if $(SEED),,$(BIN)/python -m tests.torture.cycles)
	$(if $(SEED),,PODWIRE_TEST_BUSY_NODES=50 $(BIN)/pytest --timeout 0 tests/torture/test_busy_cpus.py)
	$(if $(SEED),,$(BIN)/pytest --hypothesis-profile long --timeout 0 $(FUZZ) $(PARTITIONS))

# Kubernetes' own tests, built from Debian's source package: half an hour, the first time more.
# SUITES="network apps" runs some of them.
conformance: setup
	$(BIN)/python -m tests.conformance $(SUITES)

# Every version of kubectl and helm that conda-forge has, each some 100 MB; it needs micromamba.
clients: setup
	$(BIN)/python -m tests.support.client_versions --all
	PODWIRE_TEST_ALL_CLIENTS=1 $(BIN)/pytest -v tests/e2e/apiserver/test_client_versions.py

# The Helm chart on a real Kubernetes of three nodes, in namespaces.  It needs root, micromamba and apt.
test-chart: setup
	PATH="$(abspath $(BIN)):$$PATH" tests/chart/run python -m pytest -x -v tests/chart/scenario.py

# The packet tests, in a copy of the tree whose packet path is compiled.  It needs a C compiler.
# These tests do not depend on the real clock, so they may run with a low priority.
COMPILED_PATHS = $(addprefix tests/unit/net/,stack netfilter sysctl wire test_byte_queue.py) \
  tests/property/net tests/sim/net/test_batches.py tests/sim/net/test_relay.py \
  tests/unit/cluster/client/test_packet_path.py
test-compiled: setup
	$(BIN)/python -m tests.support.net.compiled_copy --hypothesis-profile quick $(COMPILED_PATHS)

# The main table of docs/benchmarks.md, in about five minutes.
bench: setup
	$(BIN)/python -m tests.bench

# Its tables of large clusters, pods, Services and etcd: 15 minutes and 10 GB of memory.
bench-figures: setup
	$(BIN)/python -m tests.bench figures

# The working tree beside a commit, in two minutes.
bench-quick: BASE ?= HEAD
bench-quick: setup
	$(BIN)/python -m tests.bench.quick $(BASE)

# The packet path in C, beside its sources: three minutes.  Python then ignores changes to those
# until "make pure" or the next "make compiled".
compiled: setup
	$(BIN)/python hatch_build.py

pure:
	find emulator \( -name '*.so' -o -name 'compiled.*.sha256' \) -delete

# The pure wheel, and one with the packet path in C for the Python of this environment.
wheel: setup
	$(BIN)/hatchling build -t wheel
	HATCH_BUILD_HOOK_ENABLE_CUSTOM=1 $(BIN)/hatchling build -t wheel

clean: pure
	rm -rf $(VENV) dist .mypy_cache .ruff_cache .pytest_cache .import_linter_cache .hypothesis \
	  .coverage htmlcov
