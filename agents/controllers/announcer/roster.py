"""Plans the ConfigMap from which the speakers learn their peers and the order of succession."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Create, Delete, Patch, Plan, replacing
from podwire.emulator.kube.client.resource import CONFIGMAPS
from podwire.emulator.kube.metallb.roster import MAX_RANKED, NAME, NAMESPACE, Roster
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.agents.controllers.announcer.core import Candidate
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.metallb.roster import Ranking


def plan_roster(
    current: Object | None,
    rankings: Mapping[str, Ranking],
    candidates: Mapping[str, Candidate],
    *,
    is_installed: bool,
) -> Plan:
    """Update the ConfigMap, which exists only with an installation or a layer 2 address."""
    if not rankings and not is_installed:
        return Plan((Delete(CONFIGMAPS, NAMESPACE, NAME),) if current else ())
    speakers = {
        name: format_ip(each.address)
        for name, each in sorted(candidates.items())
        if each.has_speaker and each.address
    }
    # Unranked members relay probes, so that one broken link is not mistaken for a failed node.
    wanted = {*[*speakers][:MAX_RANKED]}.union(*rankings.values())
    members = {name: address for name, address in speakers.items() if name in wanted}
    data = Roster(is_installed, members, dict(sorted(rankings.items()))).data()
    if current is None:
        obj = {"metadata": {"name": NAME, "namespace": NAMESPACE}, "data": data}
        return Plan((Create(CONFIGMAPS, obj, unless_exists=True),))
    if current.get("data") == data:
        return Plan()
    return Plan((Patch.of(CONFIGMAPS, current, {"data": replacing(current.get("data"), data)}),))
