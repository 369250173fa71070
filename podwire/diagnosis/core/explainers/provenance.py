"""Names the change of a kernel that lost a packet.

``datapath/suspects.py`` chooses the prime suspect, by a trial where it can.  The cause is the first
of these that exists:

1. A user's iptables rule that has dropped the packet, or the change that has led it there.
2. The prime suspect, if it is at least LIKELY, unless it only takes the place of BGP's routes.
3. A fault that the daemons report, or a missing static route; other explainers describe those.
4. A user's rule that has translated or marked the packet, unless the prime suspect is newer, or
   the packet gets no further without the rule.
5. The prime suspect.
"""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.diagnosis.core.datapath import foreign_rules, removals
from podwire.diagnosis.core.datapath.guilt import Guilt
from podwire.diagnosis.core.datapath.loss import Loss, losses_of
from podwire.diagnosis.core.datapath.suspects import (
    Suspect,
    is_cleared,
    joint_removal,
    prime_suspect,
)
from podwire.diagnosis.core.model.families import prefix_length
from podwire.diagnosis.core.model.finding import as_clause, removing
from podwire.diagnosis.core.obstacles.survey import obstacles, why_stale
from podwire.diagnosis.core.routing.deletions import announced_from
from podwire.diagnosis.core.routing.deviations import (
    describe,
    obstacle_for,
    sentence,
    table_route_clause,
)
from podwire.diagnosis.core.services.addresses import is_within
from podwire.diagnosis.core.views.places import (
    deletion_commands,
    is_static_router,
    place_with,
)
from podwire.emulator.base.remedy import Remedy

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.model.obstacle import Obstacle
    from podwire.diagnosis.core.views.places import NetworkNamespace


def explain_deviation(attempt: Attempt, evidence: Evidence) -> Finding | None:
    """Return the change of a kernel that made an attempt fail; None if there is none."""
    for loss in losses_of(attempt, evidence):
        if finding := _cause(attempt, loss, evidence):
            return finding
    return None


def _cause(attempt: Attempt, loss: Loss, evidence: Evidence) -> Finding | None:
    """Return the user's rule or the suspect that lost a packet, or None."""
    suspect = prime_suspect(attempt, loss)
    # No exception in a firewall would lead a packet to the pod whose host port it has missed.
    if suspect and suspect.guilt is Guilt.CERTAIN and loss.host_port_pod and loss.is_untranslated:
        return _finding(loss, suspect, evidence)
    if dropped := foreign_rules.dropping(loss, evidence):
        is_unlisted = foreign_rules.is_unlisted(loss, evidence)
        return (_detour_to_firewall(loss, suspect, evidence) if is_unlisted else None) or dropped
    if suspect and _is_fallback(suspect, loss):
        return None
    if suspect and suspect.guilt >= Guilt.LIKELY:
        return _finding(loss, suspect, evidence)
    is_intended = loss.is_intended and not foreign_rules.is_redirected(loss)
    if is_intended or loss.has_obstacle or _lacks_static_route(loss):
        return None
    diverted = foreign_rules.diverting(loss, evidence, suspect.age_s if suspect else math.inf)
    # A rule that has chosen the packet's destination is part of its failure in any case.
    is_redirected = foreign_rules.is_redirected(loss)
    if diverted and (is_redirected or not is_cleared(diverted, attempt, evidence)):
        return diverted
    return _finding(loss, suspect, evidence) if suspect else None


def _is_fallback(suspect: Suspect, loss: Loss) -> bool:
    """Return whether a user's route has a packet only because a session's routes are missing."""
    route, pods = suspect.deviation, loss.evidence.pod_cidr
    if route is None or (route["kind"], route["table"]) != ("foreign-route", "main"):
        return False
    if not is_within(loss.target, pods) or prefix_length(route["subject"]) > prefix_length(pods):
        return False
    sessions = loss.evidence.nodes[suspect.place.node]["sessions"]
    return any(each["protocol"] == "BGP" and not each["up"] for each in sessions)


def _detour_to_firewall(loss: Loss, suspect: Suspect | None, evidence: Evidence) -> Finding | None:
    """Return the change since which a packet meets a default-deny firewall that it used to avoid.

    The firewall then works as intended, and must not get an exception.
    """
    if suspect and suspect.deviation is None:
        return _finding(loss, suspect, evidence)
    assert loss.rule is not None
    dialed = loss.exchange
    is_of_another = place_with(evidence, dialed.address) not in (loss.place, None)
    is_own = loss.place.devices_with(dialed.address) and not is_of_another
    if is_own and dialed.port not in evidence.node_ports:
        return None  # the client has asked for this machine's port
    firewall_age_s = foreign_rules.age_of(loss.rule, loss.place.key, evidence) or 0.0
    if suspect and suspect.guilt >= Guilt.LIKELY and suspect.age_s < firewall_age_s:
        return _finding(loss, suspect, evidence)
    # kube-proxy translates an address before the table filter sees the packet.
    is_bypassed = loss.is_untranslated and loss.rule["table"] == "filter"
    if not (is_bypassed or foreign_rules.is_redirected(loss)):
        return None
    if is_bypassed and (outdated := why_stale(evidence, loss.place.node)):
        return outdated
    return foreign_rules.diverting(loss, evidence, firewall_age_s)


def _lacks_static_route(loss: Loss) -> bool:
    """Return whether the packet ended at a router without BGP that has no route for it."""
    return loss.reason == "no_route" and is_static_router(loss.evidence, loss.place.node)


def _finding(loss: Loss, suspect: Suspect, evidence: Evidence) -> Finding:
    """Describe the suspect that lost a packet, or the obstacle that has caused its deviation."""
    place, deviation = suspect.place, suspect.deviation
    if deviation is None:
        assert suspect.origin is not None
        return removals.describe(loss, place, suspect.origin)
    if suspect.accomplices:
        return _with_accomplices(describe(place, deviation, evidence, loss.fate), suspect, evidence)
    if source := announced_from(place, deviation, evidence):
        return describe(*source, evidence, f"BGP replaces {place}'s route to that pod")
    root = obstacle_for(place, deviation, obstacles(evidence))
    if root is None:
        finding = describe(place, deviation, evidence, loss.fate)
    elif not root.daemon and root.deviations[0]["kind"] == "shadow":
        finding = _overriding(loss, place, root)
    else:
        finding = replace(root.finding, is_note=False)
    is_missing_route = deviation["kind"] == "route" and not deviation["found"]
    if loss.is_reply and is_missing_route:
        cause = f"The request arrives, but {place} has no route back: {as_clause(finding.cause)}"
        return replace(finding, cause=cause)
    return finding


def _with_accomplices(finding: Finding, suspect: Suspect, evidence: Evidence) -> Finding:
    """Extend a suspect's finding to the others without which its deletion has no effect."""
    removal = joint_removal((suspect, *suspect.accomplices))
    commands = deletion_commands(removal.deletions, evidence)
    others = [f"{sentence(e.place, e.deviation)}." for e in suspect.accomplices if e.deviation]
    remedy = Remedy("Repair all of them", *commands)
    return removing(replace(finding, remedy=remedy, effects=(*finding.effects, *others)), removal)


def _overriding(loss: Loss, place: NetworkNamespace, root: Obstacle) -> Finding:
    """Describe a route or rule that overrides many routes by the one that the packet needed."""
    needed = [each for each in root.deviations if is_within(loss.address, each["subject"])]
    if needed:
        problem = sentence(place, max(needed, key=lambda each: prefix_length(each["subject"])))
    else:
        problem = f"On {place}, '{root.deviations[0]['found']}' diverts packets to {loss.address}"
        if len({each["table_route"] for each in root.deviations}) == 1:
            problem += table_route_clause(root.deviations[0])
    return replace(root.finding, cause=f"{problem}, so {loss.fate}.", is_note=False)
