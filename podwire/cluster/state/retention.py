"""Decides whether ``podwire up`` resumes a stored cluster, and which files remain after a stop.

The module is pure; ``stored.py`` reads the files.
"""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING, NamedTuple

from podwire.cluster.spec.names import MAX_NAME
from podwire.cluster.spec.restart_decision import Decision, decide, values_of
from podwire.cluster.spec.stored_settings import (
    IP_FAMILY,
    NETWORK,
    pod_range_path,
    settings_under_supervisor,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.cluster.spec.cluster_file import ClusterSpec


class Traces(NamedTuple):
    """What the nodes' files reveal about a cluster without a record.

    ``networks`` are the names in CNI's configurations, ``pod_ips`` the addresses that the plugin
    host-local has assigned.
    """

    nodes: frozenset[str] = frozenset()
    networks: frozenset[str] = frozenset()
    pod_ips: frozenset[str] = frozenset()


class Start(Enum):
    """How a cluster starts."""

    EMPTY = "empty"
    RESUMED = "resumed"


def decide_start(stored: ClusterSpec | Traces, wanted: ClusterSpec) -> Decision:
    """Return whether ``podwire up`` can resume a stored cluster as ``wanted``."""
    settings = settings_under_supervisor(wanted)
    if isinstance(stored, Traces):
        return decide(_settings_in_traces(stored, wanted), settings)
    return decide(values_of(settings_under_supervisor(stored)), settings)


def _settings_in_traces(stored: Traces, wanted: ClusterSpec) -> dict[str, object]:
    """Return what is known to differ from ``wanted``; a node that never ran left nothing."""
    found: dict[str, object] = {}
    network = wanted.network
    if stored.networks or stored.nodes:
        # A cluster that was stored without a record has no IPv6.
        found[IP_FAMILY] = "ipv4"
    if stored.networks and network.name not in stored.networks:
        found[NETWORK] = min(stored.networks)
    if others := sorted(ip for ip in stored.pod_ips if parse_address(ip) not in network.pod_cidr):
        found[pod_range_path(network.name, 4)] = f"the range of {others[0]}"
    if stored.nodes and stored.nodes != {node.name for node in wanted.nodes}:
        found["nodes"] = stored.nodes
    return found


def name_aside(name: str, taken: Iterable[str]) -> str:
    """The name that a member's part of a cluster gets when the first machine starts another one."""
    taken = set(taken)
    for number in range(1, 1000):
        suffix = "-old" if number == 1 else f"-old{number}"
        found = name[: MAX_NAME - len(suffix)].rstrip("-") + suffix
        if found not in taken:
            return found
    raise UsageError(
        f"there are too many stored clusters like {found!r}; remove some with 'podwire down --name'"
    )


class End(Enum):
    """Why a cluster stopped."""

    DOWN = "podwire down"
    STOP = "podwire stop"
    SIGNAL = "a signal"
    LIFETIME = "its lifetime"
    # The caller that waited for its start has exited.
    ABORTED = "a start that was given up"
    FAILURE = "a failure"


class RetentionPolicy(NamedTuple):
    """Decides whether the files of a cluster stay after its end."""

    # It had objects when it started.
    is_resumed: bool = False
    # It starts empty each time and stops with a process, as that of a demo or of tests.
    is_disposable: bool = False

    def keeps(self, end: End, *, was_up: bool) -> bool:
        """Return whether the files stay after ``end``."""
        if end is End.DOWN:
            return False
        if self.is_disposable:
            return was_up and end in (End.STOP, End.FAILURE)
        # A new cluster that cannot start must not block the corrected command.
        return was_up or self.is_resumed or end is not End.FAILURE
