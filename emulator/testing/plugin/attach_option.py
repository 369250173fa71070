"""``--podwire-attach``: gives tests a cluster that is already running."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.real_time import require_real_time
from podwire.emulator.cluster.spec.options import check_control_traffic
from podwire.emulator.cluster.spec.request import topology_option
from podwire.emulator.cluster.spec.topology_field import with_file
from podwire.emulator.cluster.state.stored import read_record
from podwire.emulator.testing.attached.backend import attachable_status
from podwire.emulator.testing.attached.shape import mismatches
from podwire.emulator.testing.backends.processes import run_blocking
from podwire.emulator.testing.cluster import Cluster
from podwire.emulator.testing.given_file import GivenFile
from podwire.emulator.testing.plugin.header import add_header

if TYPE_CHECKING:
    from collections.abc import Generator, Mapping

    from podwire.emulator.testing.plugin.marker import Settings

OPTION: Final = "--podwire-attach"
_SEARCH: Final = "the fault search needs a new cluster for each run"
_REPLAY: Final = "a replay needs a new cluster for each run"
# The other options that cannot have their effect, and why.
_CONTRADICTIONS: Final = {
    **dict.fromkeys(("explore", "concurrency", "time-budget", "seed"), _SEARCH),
    **dict.fromkeys(("shard", "spread", "summary", "guide"), _SEARCH),
    "replay": _REPLAY,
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


def check_marker(settings: Settings) -> None:
    """Raise pytest.UsageError for a test that no running cluster can serve."""
    reasons = {
        'time="virtual"': settings.is_virtual and "a running cluster cannot use virtual time",
        "explore": "explore" in settings.options and _SEARCH,
        "replay": settings.options.get("replay") and _REPLAY,
    }
    for argument, reason in reasons.items():
        if reason:
            raise pytest.UsageError(
                f"{OPTION} cannot run a test with {argument}: {reason}; deselect the test, or run "
                "it without the option"
            )


@contextlib.contextmanager
def attached(config: pytest.Config, where: str, wanted: Mapping[str, Any]) -> Generator[Cluster]:
    """Attach for one test, if the cluster satisfies the arguments that ``where`` has ``wanted``."""
    cluster = Cluster.attach(config.getoption(OPTION)).start()
    try:
        if found := _mismatches(cluster, wanted):
            raise pytest.UsageError(
                f"{OPTION}: cluster {cluster.name!r} does not satisfy {where} "
                f"({'; '.join(found)}); attach to a matching cluster, or deselect the test"
            )
        yield cluster
    finally:
        cluster.stop()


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
    return mismatches(wanted, status, cluster.has_dns, started_with, is_mapping=file.path is None)
