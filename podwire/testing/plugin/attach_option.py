"""``--podwire-attach``: gives tests a cluster that is already running, if it suits them."""

from __future__ import annotations

import contextlib
import inspect
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.cluster.spec.options import check_control_traffic
from podwire.cluster.spec.request import topology_option
from podwire.cluster.spec.topology_field import with_file
from podwire.cluster.state.stored import read_record
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.real_time import require_real_time
from podwire.testing.attached.backend import attachable_status
from podwire.testing.attached.named_nodes import missing_nodes
from podwire.testing.attached.shape import mismatches
from podwire.testing.backends.processes import run_blocking
from podwire.testing.cluster import Cluster
from podwire.testing.given_file import GivenFile
from podwire.testing.plugin.header import add_header

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping, Sequence

    from podwire.testing.plugin.marker import Settings

OPTION: Final = "--podwire-attach"
# The property of a test's report that says why the test did not attach.
_PROPERTY: Final = "podwire_own_cluster"
# The other options that cannot have their effect, and why.
_CONTRADICTIONS: Final = {
    "kubernetes": "the running cluster already has its control plane",
    "as-kind": "tests that call kind create their own clusters",
    "keep": "an attached cluster always keeps running; use --pdb to inspect a test's objects",
}


def apply_option(config: pytest.Config) -> None:
    """Check the other options and the cluster, once for all tests; raises pytest.UsageError."""
    for name, reason in _CONTRADICTIONS.items():
        value = config.getoption(f"--podwire-{name}")
        if value is not None and value is not False:
            raise pytest.UsageError(f"{OPTION} cannot be combined with --podwire-{name}: {reason}")
    if config.getoption("--help") or config.getoption("--collect-only"):
        return
    try:
        require_real_time()
        status = run_blocking(attachable_status(config.getoption(OPTION)))
    except PodwireError as error:
        raise pytest.UsageError(f"{OPTION}: {error}") from None
    shape = f"network={status['network']}, nodes={len(status['nodes'])}"
    add_header(config, f"podwire: attached to cluster {status['name']} ({shape})")
    config.pluginmanager.register(_Summary())


class _Summary:
    """Counts the tests that did not attach, from their reports, which xdist's workers also send."""

    def __init__(self) -> None:
        self._reasons: dict[str, str] = {}

    def pytest_runtest_logreport(self, report: Any) -> None:
        for name, reason in report.user_properties:
            if name == _PROPERTY:
                self._reasons[report.nodeid] = reason

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if not (count := len(self._reasons)):
            return
        tests = "1 test got its" if count == 1 else f"{count} tests got their"
        text = f"podwire: {tests} own cluster instead of the attached one"
        if terminalreporter.verbosity <= 0:
            terminalreporter.line(f"{text}; -v shows why")
            return
        terminalreporter.line(f"{text}:")
        for test, reason in self._reasons.items():
            terminalreporter.line(f"  {test}: {reason}")


def note_own_cluster(item: pytest.Item, settings: Settings) -> None:
    """Record it if no running cluster can be a test's ``podwire_cluster``."""
    fixtures = getattr(item, "fixturenames", ())
    if "podwire_cluster" not in fixtures:
        return
    if settings.is_virtual:
        item.user_properties.append((_PROPERTY, "it runs in virtual time"))
    elif settings.is_repeated:
        item.user_properties.append((_PROPERTY, "each run of a search or replay needs a new one"))


@contextlib.contextmanager
def attached(
    item: pytest.Item, wanted: Mapping[str, Any], other: Cluster | None
) -> Generator[Cluster | None]:
    """Attach for one test; yield None, and record why, if the test needs another cluster.

    ``wanted`` has arguments of ``Cluster``.  ``other`` is the cluster of the test's other fixture.
    """
    reasons = ["it requests both podwire_cluster and podwire_shared"]
    if other is None or other.name != item.config.getoption(OPTION):
        with attachment(item.config, wanted) as (cluster, reasons):
            # A test must use the cluster in which its wider fixtures run their programs.
            if not reasons and "podwire_session" not in getattr(item, "fixturenames", ()):
                reasons = _missing_nodes(cluster, item)
            if not reasons:
                yield cluster
                return
    note_reasons(item, reasons)
    yield None


@contextlib.contextmanager
def attachment(
    config: pytest.Config, wanted: Mapping[str, Any]
) -> Generator[tuple[Cluster, list[str]]]:
    """Attach during the block; yield the cluster, and how it differs from the ``wanted`` one."""
    cluster = Cluster.attach(config.getoption(OPTION)).start()
    try:
        yield cluster, _mismatches(cluster, wanted)
    finally:
        cluster.stop()


def note_reasons(item: pytest.Item, reasons: Sequence[str]) -> None:
    """Record why a test does not use the attached cluster."""
    item.user_properties.append((_PROPERTY, "; ".join(reasons)))


def _missing_nodes(cluster: Cluster, item: pytest.Item) -> list[str]:
    if not isinstance(item, pytest.Function):
        return []
    try:
        source = inspect.getsource(item.module)
    except OSError, TypeError:  # a generated module
        return []
    names = missing_nodes(source, item.originalname, cluster.nodes)
    return [f"the attached cluster has no {' or '.join(names)}"] if names else []


def _mismatches(cluster: Cluster, arguments: Mapping[str, Any]) -> list[str]:
    wanted = {name: value for name, value in arguments.items() if value is not None}
    if (time := wanted.pop("time", "real")) != "real":
        return [f"time={time!r}: it runs in real time"]
    if not wanted:
        return []
    check_control_traffic(wanted.get("control_traffic"))
    file = GivenFile.of(wanted.pop("file", None))
    if (text := file.read()) is not None:
        wanted["text"] = text
    option = with_file(wanted.pop("topology", None), wanted.pop("topology_file", None))
    if topology := topology_option(option, file.path, text):
        wanted["topology"] = topology
    if wanted.get("kubernetes"):
        wanted["kubernetes"] = os.path.abspath(wanted["kubernetes"])
    status = cluster._machines.initial_status
    record = read_record(Path(status["directory"])) if status["supervisor"] else None
    started_with = record.request if record else None
    return mismatches(
        wanted,
        status,
        cluster.has_dns,
        started_with,
        is_mapping=file.path is None,
        is_permissive=cluster._machines.is_permissive,
    )
