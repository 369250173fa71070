"""Decides whether ``podwire up`` resumes a stored cluster, and which files remain after a stop.

The module is pure; ``stored.py`` reads the files.
"""

from __future__ import annotations

import dataclasses
from enum import Enum
from typing import TYPE_CHECKING, NamedTuple

from podwire.cluster.spec.names import MAX_NAME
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
    # The stored cluster cannot run with the wanted settings.
    CONFLICT = "conflict"


def choose_start(
    stored: ClusterSpec | Traces | None, wanted: ClusterSpec, *, fresh: bool
) -> tuple[Start, tuple[str, ...]]:
    """How ``wanted`` starts, and the fields in which the stored cluster differs from it.

    ``stored`` is None if there is nothing to continue; ``fresh`` is the option.
    """
    if stored is None or fresh:
        return Start.EMPTY, ()
    found = (
        _differences_of_traces(stored, wanted)
        if isinstance(stored, Traces)
        else differences(stored, wanted)
    )
    return (Start.CONFLICT if found else Start.RESUMED), found


def differences(stored: ClusterSpec, wanted: ClusterSpec) -> tuple[str, ...]:
    """The fields of the cluster file that differ."""
    # Short commands such as ``status`` import this module, and need no pod network.
    from podwire.agents.pod_network.added_policies import without_added_policies

    if stored.spans_machines != wanted.spans_machines:
        # It changes the defaults of many other fields.
        return ("--listen",)
    if stored.families != wanted.families:
        # It changes the addresses of nodes, pods and Services.
        return ("serviceCIDR" if stored.ip_family == wanted.ip_family else "ipFamily",)
    # No stored object depends on whether policies are enforced.
    stored, wanted = (
        dataclasses.replace(spec, network=without_added_policies(spec.network))
        for spec in (stored, wanted)
    )
    if stored.spans_machines:
        # The roster has the nodes, with their zones.
        stored = dataclasses.replace(
            stored, nodes=wanted.nodes, emulates_control=wanted.emulates_control
        )
        if stored.zones.names != wanted.zones.names:
            return ("zones",)
    if found := _routed_differences(stored, wanted):
        # They change the nodes' addresses, and the pod network's defaults.
        return found
    changed = (
        field.metadata["fixed"]
        for field in dataclasses.fields(wanted)
        if "fixed" in field.metadata and getattr(stored, field.name) != getattr(wanted, field.name)
    )
    return tuple(dict.fromkeys(changed))


def _routed_differences(stored: ClusterSpec, wanted: ClusterSpec) -> tuple[str, ...]:
    """Return the differing fields of a routed network that stored objects depend on.

    The nodes' BGP peers and the announced pool are objects.  Spines, other routers and the
    properties of links can change.
    """

    def fields(spec: ClusterSpec) -> dict[str, object]:
        racks = () if spec.fabric is None else spec.fabric.layout.racks
        return {
            "racks": [(rack.name, rack.routers) for rack in racks],
            "links": spec.fabric is not None,
            "loadBalancerMode": spec.balancer_mode,
            "loadBalancerPool": spec.balancer_pools if spec.balancer_mode == "bgp" else None,
        }

    old, new = fields(stored), fields(wanted)
    # Each field changes the defaults of the following ones.
    return tuple(name for name in old if old[name] != new[name])[:1]


def _differences_of_traces(stored: Traces, wanted: ClusterSpec) -> tuple[str, ...]:
    """Compare as far as is known; a node that never ran left nothing."""
    found = []
    if wanted.families != (4,) and (stored.networks or stored.nodes):
        # A cluster that was stored without a record has no IPv6.
        found.append("ipFamily")
    elif stored.networks and wanted.network.name not in stored.networks:
        found.append("network")
    elif any(parse_address(ip) not in wanted.network.pod_cidr for ip in stored.pod_ips):
        found.append("network.podCIDR")
    if stored.nodes and stored.nodes != {node.name for node in wanted.nodes}:
        found.append("nodes")
    return tuple(found)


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
