"""Finds a connection that a NAT rule has given to another server than its address stands for.

A Service's address stands for its endpoints, and a pod's address for that pod.  Every probe to the
other server can succeed, so only the path shows the fault.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.datapath.foreign_rules import removal
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.model.finding import Depth, FindingKind, causing
from podwire.diagnosis.core.obstacles.survey import obstacles
from podwire.diagnosis.core.packets.journey import journey_of, place_of
from podwire.diagnosis.core.packets.step_texts import rule_text
from podwire.diagnosis.core.services.addresses import frontend_of
from podwire.diagnosis.core.views.objects import endpoints_of, label
from podwire.diagnosis.core.views.places import place_at
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.net.steps import MatchedRule


def diverted(attempt: Attempt, evidence: Evidence) -> list[tuple[Finding, Exchange]]:
    """Return each connection that a wrong server has accepted, after its cause."""
    found = []
    for connect in attempt.made_for("connect"):
        view = evidence.of_version(version_of(connect.address))
        if not connect.failed and (finding := _why_diverted(connect, view)):
            found.append((finding, connect))
    return found


def _why_diverted(connect: Exchange, evidence: Evidence) -> Finding | None:
    if frontend := frontend_of(connect, evidence):
        target, mismatch = f"Service {label(frontend.service)}", ", which is not its endpoint"
        expected = {each.ip for each in endpoints_of(frontend.service, frontend.port, evidence)}
    elif pod := evidence.pods_by_address.get(connect.address):
        target, mismatch = f"pod {label(pod)}", ""
        expected = {connect.address}
    else:
        return None
    address, _ = connect.receiver
    if address in expected:
        return None
    steps = journey_of(connect).going("request")
    server = place_at(evidence, *place_of(steps[-1])) if steps else None
    if server is None:
        return None

    for place, rule in _translations(steps, evidence):
        # An endpoint may pass its connections on, and a sidecar may intercept those of its pod.
        if place.pod and (place == server or any(map(place.devices_with, expected))):
            continue
        effect = (
            f"{place} redirects connections for {target} to {server} ({address}){mismatch}, "
            f"by {rule_text(rule)}"
        )
        if rule["owner"] == RuleOwner.USER:
            remedy = Remedy("Correct or remove the rule", removal(place, rule))
            return place.finding(FindingKind.FOREIGN_NAT, Depth.FIREWALL, effect, remedy)
        # A working kube-proxy only lags: the endpoint may have left since the probe.
        for obstacle in obstacles(evidence):
            if obstacle.daemon == rule["owner"] and place.node in obstacle.nodes:
                return causing(obstacle.finding, effect)
    return None


def _translations(
    steps: Sequence[Step], evidence: Evidence
) -> Iterator[tuple[NetworkNamespace, MatchedRule]]:
    """Yield the rule behind each new destination of a packet, the last one first.

    If a user's rule has jumped to the daemon's rule that translates, it is the user's rule.
    """
    for index, step in reversed([*enumerate(steps)]):
        place = place_at(evidence, *place_of(step)) if step["event"] == "dnat" else None
        if place is None or step["outer"]:
            continue
        rules: list[MatchedRule] = []
        for earlier in reversed(steps[:index]):
            rule = earlier["rule"]
            if rule is None:
                break
            if not rules or (rule["jumps"] and rule["table"] == "nat"):
                rules.append(rule)
        if rules:
            yield place, next((each for each in rules if each["owner"] == RuleOwner.USER), rules[0])
