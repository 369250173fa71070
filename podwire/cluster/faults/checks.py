"""Validates the settings of faults, independently of any cluster."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.cluster.faults.targets import available
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.fault_settings import PERCENTAGES
from podwire.emulator.net.faults import (
    DNS,
    INCIDENTS,
    KUBE_PROXY,
    KUBELET,
    ROUTED,
    SPEAKER,
    Impairment,
)

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.emulator.base.fault_kinds import FaultKind
    from podwire.emulator.net.faults import LinkFault
    from podwire.emulator.net.topology import Topology

SERVERS: Final = ("controlplane", "etcd")
# The smallest MTU that IPv4 allows, and the size of its largest packet.
MIN_MTU: Final = 68
MAX_MTU: Final = 65535
MAX_PORT: Final = 65535
# Longer than any client waits.
MAX_DELAY_S: Final = 60.0


def check_has_link(fault: LinkFault, topology: Topology) -> None:
    """Raise UsageError for a fault between nodes that have no link: it would have no effect."""
    pairs = [(one.name, other.name) for one in fault.near for other in fault.far]
    if fault.involves_pods or not pairs:
        return
    if not any(topology.has_link(a, b) or topology.has_link(b, a) for a, b in pairs):
        node = fault.near[0].name
        neighbors = ", ".join(each.name for each in topology.neighbors(node)) or "none"
        raise UsageError(
            f"link: the topology has no link {fault.link} (neighbors of {node}: {neighbors})"
        )


def check_impairment(impairment: Impairment, prefix: str = "") -> None:
    """Raise UsageError unless the settings are valid; ``prefix`` precedes their names."""
    settings = impairment._asdict()
    del settings["reason"], settings["origin"]
    for field, value in settings.items():
        name = prefix + field.removesuffix("_s")
        is_integer = field in ("port", "mtu")
        if isinstance(value, bool) or not isinstance(value, int if is_integer else int | float):
            raise UsageError(
                f"{name} must be {'an integer' if is_integer else 'a number'}, got {value!r}"
            )
        if field in PERCENTAGES and not 0 <= value <= 100:
            raise UsageError(f"{name} must be between 0 and 100 percent, got {value:g}")
        if field == "port" and not 0 <= value <= MAX_PORT:
            raise UsageError(f"{name} must be between 1 and {MAX_PORT}, got {value}")
        if field == "mtu" and value and not MIN_MTU <= value <= MAX_MTU:
            raise UsageError(f"{name} must be between {MIN_MTU} and {MAX_MTU} bytes, got {value}")
        if value < 0:
            raise UsageError(f"{name} must not be negative, got {value:g}")
        if not math.isfinite(value):
            raise UsageError(f"{name} must be finite, got {value:g}")
    if not any(value for field, value in settings.items() if field != "port"):
        names = ("loss", "delay", "jitter", "rate", "duplicate", "reorder", "corrupt")
        listed = ", ".join(prefix + name for name in names)
        raise UsageError(f"impair needs at least one of {listed} or {prefix}mtu")
    if not any(value for field, value in settings.items() if field not in ("port", "reorder")):
        raise UsageError(ineffective_setting(impairment, prefix))


def ineffective_setting(impairment: Impairment, prefix: str = "") -> str:
    """Return a warning about a setting that has no effect, or "".

    netem rejects reordering without a delay, but stored faults and replay files can have it.
    """
    if not impairment.reorder or impairment.delay_s or impairment.jitter_s:
        return ""
    return f"{prefix}reorder has no effect without {prefix}delay: reordered packets skip the delay"


def is_program(name: str) -> bool:
    """Return whether a name has the form of a program's, such as ``node-1/kube-proxy``."""
    _, slash, daemon = name.partition("/")
    if not slash:
        return name in (DNS, KUBE_PROXY)
    return daemon in (KUBELET, KUBE_PROXY, ROUTED, SPEAKER) or any(
        daemon in networks.find(network).units for network in networks.NAMES
    )


def is_program_of(name: str, machines: Collection[str]) -> bool:
    """Like ``is_program``, but not for a workload or pod such as ``deployment/routed``."""
    machine, slash, _ = name.partition("/")
    return is_program(name) and (not slash or machine in machines)


def check_process_fault(name: str, kind: FaultKind, delay_s: float) -> None:
    """Raise UsageError for a fault of a machine or program that is invalid in any cluster."""
    if isinstance(delay_s, bool) or not isinstance(delay_s, int | float):
        raise UsageError(f"{kind}: the delay must be a number of seconds, got {delay_s!r}")
    if "delay" in kind.options and not 0 < delay_s <= MAX_DELAY_S:
        raise UsageError(
            f"{kind}: the delay must be more than 0 s and at most 60 s, got {delay_s:g} s"
        )
    if kind.machines_only and is_program(name):
        raise UsageError(
            f"{kind} applies only to nodes, controlplane and etcd; use 'crash' or 'hang' for {name}"
        )


def check_incident(name: str, probability: float) -> None:
    """Raise UsageError for an incident that is invalid in any cluster."""
    if name not in INCIDENTS:
        raise UsageError(f"incident: unknown name {name!r} (available: {available(INCIDENTS)})")
    if type(probability) not in (int, float):
        raise UsageError(f"incident: the probability must be a number, got {probability!r}")
    if not 0 < probability <= 100:
        raise UsageError(
            "incident: the probability must be more than 0 and at most 100 percent, got "
            f"{probability!r}"
        )
