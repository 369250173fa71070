"""Explains a packet that was dropped because it exceeds an MTU.

Such a drop alone is harmless: an ICMP error makes TCP send smaller segments.  So the explanation
has two parts: where the MTU is too small, and why the error did not help.  If users have changed
both, the remedy undoes only the newer change, because the traffic has worked with the older one.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.datapath.foreign_rules import age_of_drop, unblocking
from podwire.diagnosis.core.journal.machine_changes import (
    TOGETHER_S,
    made_in,
    origin_of,
    shown_command,
    undo_everywhere,
)
from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import command_line
from podwire.diagnosis.core.model.finding import Depth, FindingKind, Subject
from podwire.diagnosis.core.model.obstacle import reported
from podwire.diagnosis.core.packets.journey import outermost_header, place_of
from podwire.diagnosis.core.packets.step_texts import TUNNELS, rule_text
from podwire.diagnosis.core.routing.deviations import (
    deviations_at,
    key_of,
    sentence,
)
from podwire.diagnosis.core.views.places import place_at
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import capitalized
from podwire.emulator.net.steps import RuleOwner
from podwire.emulator.net.wire.ipv6 import MIN_MTU

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.diagnosis.core.datapath.loss import Loss
    from podwire.diagnosis.core.journal.machine_changes import Made
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.host.control.node_state import Device, Mismatch
    from podwire.emulator.net.steps import MatchedRule


_CALICO_CONFIG: Final = Subject("ConfigMap", "calico-config", "kube-system")
_RESTART_CALICO: Final = "kubectl -n kube-system rollout restart daemonset/calico-node"
# The bytes that a tunnel device adds, over IPv4 and over IPv6.
_OVERHEADS: Final = {"ipip": (20,), "vxlan": (50, 70)}


class _Setting(NamedTuple):
    """The change of a pod network's MTU, and the command line that corrects it."""

    clause: str
    commands: str
    age_s: float


class _ChangedMtu(NamedTuple):
    """A device whose MTU differs from the wanted one, and its namespace."""

    place: NetworkNamespace
    deviation: Mismatch


class _BlockedError(NamedTuple):
    """The ``drop`` of an ICMP error by a user's ``rule``, and the namespace that has the rule."""

    place: NetworkNamespace
    drop: Step
    rule: MatchedRule


def explain_too_big(loss: Loss, drop: Step) -> Finding:
    """Describe the MTU that a packet exceeded in the step ``drop``, and what hides it from TCP."""
    place = loss.place
    device = _narrow_device(loss, drop)
    tunnel = _refusing_tunnel(loss, drop)
    if tunnel is not None:
        limit, where = drop["mtu"], f"{place}'s {tunnel['name']}"
        device = _limiting_nic(place, tunnel, limit)
    elif device is None:
        limit, where = drop["mtu"] or drop["link_mtu"], f"a link or route of {place}"
    else:
        limit, where = drop["mtu"] or device["mtu"], f"{place}'s {device['name']}"
    cause = f"Packets over {limit} bytes are dropped at {where}"
    kind, depth = FindingKind.MTU, Depth.KERNEL
    # The commands of the remedy, by what they do.
    repairs = {}
    mtu_age_s = math.inf

    overhead = outermost_header(drop)["length"] - drop["header"]["length"]
    if device and (reset := _reset_mtu(loss, device)):
        before = reset.effect["before"].removeprefix("mtu ")
        whose = f"{device['name']}'s" if tunnel else "its"
        cause += f" ({whose} MTU was {before} until {shown_command(reset.change)})"
        repairs["restore the MTU"] = undo_everywhere(place.node, reset.change, loss.evidence)
        mtu_age_s = reset.age_s
    elif changed := _changed_mtu(loss, outermost_header(drop)["length"], tunnel and device):
        is_that_device = device is not None and changed.deviation["subject"] == device["name"]
        if changed.place != place or not is_that_device or tunnel:
            cause += f" ({sentence(changed.place, changed.deviation)})"
        repair = changed.place.command(reported(changed.deviation["repair"]))
        repairs["restore the MTU"] = str(repair)
        if origin := origin_of(changed.deviation, changed.place.key, loss.evidence):
            mtu_age_s = origin.age_s
    elif reason := _lack_of_room(drop, tunnel, limit):
        cause += f" ({reason}"
        if device and (setting := _excessive_setting(loss.evidence, limit - overhead)):
            cause += f"; {setting.clause}"
            repairs["leave room for the tunnel's header"] = setting.commands
            mtu_age_s = setting.age_s
        cause += ")"

    icmp = "ICMP" if place.version == 4 else "ICMPv6"
    if blocked := _blocked_error(loss):
        cause += f", and {blocked.place}'s firewall drops the {icmp} error that reports it"
        cause += f" by {rule_text(blocked.rule)}"
        block_age_s = age_of_drop(blocked.place, blocked.drop, loss.evidence)
        if block_age_s + TOGETHER_S < mtu_age_s:
            repairs.clear()
        if not repairs or block_age_s < mtu_age_s + TOGETHER_S:
            kind, depth = FindingKind.MTU_BLACK_HOLE, Depth.FIREWALL
            opening = unblocking(blocked.place, blocked.drop, loss.exchange.steps, loss.evidence)
            repairs[f"let {icmp} pass"] = opening.command_line
    elif not loss.journey.errors:
        cause += f" without an {icmp} error"
    remedy = _remedy(repairs, limit - overhead, place.version)
    return place.finding(kind, depth, cause, remedy, so="large transfers hang")


def _refusing_tunnel(loss: Loss, drop: Step) -> Device | None:
    """Return the tunnel that has dropped a packet for the MTU of its outer path, or None."""
    device = loss.place.device(drop["device"])
    if device is None or device["kind"] not in _OVERHEADS or drop["outer"]:
        return None
    # A drop on the way from a tunnel names it too, but as the incoming device.
    return device if drop["mtu"] and not drop["in_device"] else None


def _limiting_nic(place: NetworkNamespace, tunnel: Device, limit: int) -> Device | None:
    """Return the NIC whose MTU leaves a tunnel exactly ``limit``; None if a router's does."""
    for device in place.state["devices"]:
        if device["kind"] == "underlay" and device["mtu"] - limit in _OVERHEADS[tunnel["kind"]]:
            return device
    return None


def _lack_of_room(drop: Step, tunnel: Device | None, limit: int) -> str:
    """Describe a packet that only a tunnel's header makes too large; "" for any other."""
    if tunnel is not None:
        header = f"the header of {TUNNELS[tunnel['kind']]}"
        return f"the path to its other end has no room for more with {header}"
    outer, length = drop["outer"], drop["header"]["length"]
    if not outer or length > limit:
        return ""
    overhead = outer["length"] - length
    return f"{TUNNELS[outer['tunnel']]} adds {overhead} bytes to a packet of {length}"


def _narrow_device(loss: Loss, drop: Step) -> Device | None:
    """Return the device that the packet did not fit; None if the limit is a link's or a route's."""
    length = outermost_header(drop)["length"]
    # The step before the drop has the outgoing device, and the drop itself the incoming one.
    for step in loss.steps_at(loss.place)[-2:]:
        device = loss.place.device(step["device"])
        if device and device["mtu"] < length:
            return device
    return None


def _reset_mtu(loss: Loss, device: Device) -> Made | None:
    """Return the command that has last changed a device's MTU, if it lowered a user's value."""
    for made in made_in(loss.place.key, loss.evidence):
        effect = made.effect
        is_of_device = effect["kind"] == "device" and effect["subject"] == device["name"]
        if is_of_device and effect["before"].startswith("mtu "):
            was_larger = int(effect["before"].removeprefix("mtu ")) > device["mtu"]
            return made if was_larger and made.is_removal and made.change["undo"] else None
    return None


def _excessive_setting(evidence: Evidence, largest: int) -> _Setting | None:
    """Return the change that has set Calico's MTU above the ``largest`` that works, or None."""
    edits = search(evidence).about(_CALICO_CONFIG)
    undo = edits.first(lambda each: [part.field for part in each.differences] == ["data.veth_mtu"])
    if undo is None or undo.current is None:
        return None
    data = undo.current.get("data", {})
    now, before = data.get("veth_mtu", ""), str(undo.differences[0].before)
    if not now.isdecimal() or int(now) <= largest:
        return None
    value = before if before.isdecimal() and int(before) <= largest else str(largest)
    corrected = undo._replace(result={**undo.current, "data": {**data, "veth_mtu": value}})
    # The tunnel gets the new MTU, and reports it to the pods that keep the old one.
    commands = f"{command_line(corrected)} && {_RESTART_CALICO}"
    return _Setting(undo.clause, commands, evidence.journal_time - undo.change["time"])


def _changed_mtu(loss: Loss, length: int, nic: Device | None) -> _ChangedMtu | None:
    """Return the changed MTU that has most likely lost a packet of this length, or None.

    ``nic`` is the device for which a tunnel has refused the packet, and which it never reached.
    """
    changes = []
    for place in loss.places:
        for deviation in deviations_at(place, loss.evidence):
            is_repairable_mtu = key_of(deviation) == "mtu" and deviation["repair"]
            is_of_nic = nic and place == loss.place and deviation["subject"] == nic["name"]
            if is_repairable_mtu and is_of_nic:
                return _ChangedMtu(place, deviation)
            if not is_repairable_mtu or deviation["subject"] not in loss.devices_at(place):
                continue
            # A lowered MTU that the packet fits has no part in its loss.
            if not length <= int(deviation["found"]) < int(deviation["wanted"]):
                changes.append(_ChangedMtu(place, deviation))

    def rank(change: _ChangedMtu) -> tuple[bool, bool, int]:
        # A lowered MTU comes first, and then that of a pod's veth, which its bridge only follows.
        is_veth_of_pod = bool(change.deviation["pod"])
        is_raised = int(change.deviation["found"]) > int(change.deviation["wanted"])
        return is_raised, not is_veth_of_pod, 0 if is_raised else int(change.deviation["found"])

    return min(changes, key=rank, default=None)


def _blocked_error(loss: Loss) -> _BlockedError | None:
    """Return the first drop of the packet's ICMP error if a user's rule caused it, else None."""
    drops = [step for step in loss.journey.errors if step["event"] == "drop"]
    if not drops:
        return None
    drop = drops[0]
    place, rule = place_at(loss.evidence, *place_of(drop)), drop["rule"]
    if place is None or rule is None or rule["owner"] != RuleOwner.USER:
        return None
    return _BlockedError(place, drop, rule)


def _remedy(repairs: Mapping[str, str], limit: int, version: int) -> str:
    if not repairs and version == 6 and limit < MIN_MTU:
        return f"Raise the link's MTU by {MIN_MTU - limit} or more, because IPv6 needs {MIN_MTU}"
    if not repairs:
        return f"Raise the link's MTU, or lower the pods' to fit {limit}"
    return Remedy(capitalized(" and ".join(repairs)), *repairs.values())
