"""Names the impaired link on a path that loses or delays packets."""

from __future__ import annotations

from itertools import pairwise
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.commands import suggest
from podwire.emulator.diagnosis.core import earlier_releases
from podwire.emulator.diagnosis.core.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    about_machine,
    causing,
)
from podwire.emulator.diagnosis.core.obstacle import heal_all
from podwire.emulator.diagnosis.core.path import duration
from podwire.emulator.net.faults import MACHINE, LinkFault, ProcessFault

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.journey import Journey

# Shorter round trips need no explanation.
SLOW_S: Final = 0.05


def pod_links(evidence: Evidence) -> Iterator[tuple[LinkFault, set[str], Finding]]:
    """Yield each cut or impaired link of running pods, with their addresses and its finding."""
    for active in evidence.topology.faults:
        if isinstance(active.fault, LinkFault) and active.fault.involves_pods and active.pods:
            namespace, _, name = active.pods[0][0].rpartition("/")
            cause, subject = f"The link {active.fault}.", Subject("Pod", name, namespace)
            finding = Finding(FindingKind.LINK, Depth.LINK, cause, heal_all(), subject)
            yield active.fault, {address for _, address in active.pods}, finding


def failed_pods(evidence: Evidence) -> Iterator[tuple[str, Finding]]:
    """Yield the address of each pod that an injected fault stops or slows, and its finding."""
    for active in evidence.topology.faults:
        fault = active.fault
        if isinstance(fault, ProcessFault) and fault.pods is not None:
            for key, address in active.pods:
                namespace, _, name = key.rpartition("/")
                label = name if namespace == "default" else key
                cause = f"Pod {label} has an injected fault: {fault}."
                remedy = str(suggest("heal", fault.place))
                subject = Subject("Pod", name, namespace)
                yield address, Finding(FindingKind.POD_FAULT, Depth.LINK, cause, remedy, subject)


def degraded(attempt: Attempt, journey: Journey, evidence: Evidence) -> Finding | None:
    """Return the impaired link that explains an attempt's loss or latency, or None."""
    connects = (each for each in attempt.exchanges if each.purpose == "connect")
    slowest = max((each.round_trip_s or 0.0 for each in connects), default=0.0)
    if attempt.lost:
        so = f"{attempt.lost} of {attempt.sent} probes were lost"
    elif slowest >= SLOW_S:
        so = f"the round trip takes {duration(slowest)}"
    else:
        return None

    def explains(loss: float, delays: bool) -> bool:
        return loss < 100 and (loss > 0 if attempt.lost else delays)

    for near, far in pairwise(step["node"] for step in journey.steps):
        if near == far or near not in evidence.nodes:
            continue
        for link in evidence.nodes[near]["links"]:
            if far in link["peers"] and explains(link["loss"], earlier_releases.link_delays(link)):
                cause = f"The link between {near} and {far} {link['effect']}"
                return about_machine(FindingKind.LINK, Depth.LINK, near, cause, heal_all(), far, so)
    passed = {step["header"]["src"] for step in journey.steps}
    for fault, addresses, finding in pod_links(evidence):
        ends = len(passed & addresses)
        # A machine on one side of the link is not among its pods.
        has_two_pods = fault.far and all(each.kind != MACHINE for each in fault.targets)
        delays = bool(fault.impairment.delay_s or fault.impairment.jitter_s)
        if ends >= (2 if has_two_pods else 1) and explains(fault.impairment.loss, delays):
            return causing(finding, so)
    return None
