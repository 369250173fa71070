"""Explains the drops whose reason is itself the root cause."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.diagnosis.core.datapath import addresses, anomalies, devices, settings
from podwire.emulator.diagnosis.core.finding import Depth, FindingKind
from podwire.emulator.diagnosis.core.journey import destination_of, place_of
from podwire.emulator.diagnosis.core.obstacle import heal_all
from podwire.emulator.diagnosis.core.path import TUNNELS, rule_text
from podwire.emulator.diagnosis.core.places import (
    is_node,
    is_router,
    machine_with,
    nics_of,
    place_at,
    place_with,
)
from podwire.emulator.diagnosis.core.saved_rules import parse_rule
from podwire.emulator.net.faults import HEAL_HINT, SNAT_RACE
from podwire.emulator.net.rule_text import saved_arguments
from podwire.emulator.net.steps import DropOrigin, RuleOwner

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.base.commands import Command
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.journey import Journey
    from podwire.emulator.diagnosis.core.places import Place
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.host.control.node_state import Device
    from podwire.emulator.net.steps import MatchedRule

    Explainer = Callable[[Place, Step, Journey, Evidence], Finding | None]

_IGNORES_PINGS: Final = {4: "net.ipv4.icmp_echo_ignore_all", 6: "net.ipv6.icmp.echo_ignore_all"}


def explain_drop(place: Place, drop: Step, journey: Journey, evidence: Evidence) -> Finding | None:
    """Return the cause of a drop, or None if it is the consequence of another fault."""
    explainer = _EXPLAINERS.get(drop["reason"])
    return explainer(place, drop, journey, evidence) if explainer else None


def removal(place: Place, rule: MatchedRule) -> Command:
    """Return the command that removes a rule, or makes a chain's policy accept."""
    table, chain = rule["table"], rule["chain"]
    if rule["tool"] == "nftables":
        family = "ip6" if place.version == 6 else "ip"
        return place.command(("nft", "flush", "table", family, table))
    iptables = ("iptables",) if table == "filter" else ("iptables", "-t", table)
    if not rule["number"]:
        return place.command((*iptables, "-P", chain, "ACCEPT"))
    return place.command((*iptables, "-D", chain, *saved_arguments(rule["text"])))


def _traffic(drop: Step, journey: Journey, evidence: Evidence) -> str:
    """Name the traffic to which a dropped packet belongs."""
    header, outer = drop["header"], drop["outer"]
    if outer is not None:
        port = f"UDP {outer['dport']}" if outer["dport"] else "IP protocol 4"
        return f"{evidence.network}'s {TUNNELS[outer['tunnel']]} packets ({port})"
    protocol = header["protocol"].upper()
    if drop["direction"] == "reply":
        return f"the {protocol} reply to {header['dst']}"
    owner = place_with(evidence, header["dst"])
    if owner and owner.is_machine and header["dport"] in evidence.node_ports:
        return f"{protocol} packets to the node port {header['dport']}"
    rules = (step["rule"] for step in journey.steps if place_of(step) == place_of(drop))
    is_forwarded = any(rule and rule["chain"] == "FORWARD" for rule in rules)
    return f"{'forwarded ' if is_forwarded else ''}{protocol} packets to {destination_of(header)}"


def _firewall(place: Place, drop: Step, journey: Journey, evidence: Evidence) -> Finding | None:
    rule = drop["rule"]
    if drop["origin"] == DropOrigin.SNAT_RACE:
        return anomalies.recorded(place, SNAT_RACE, evidence)
    if rule is None or rule["owner"] != RuleOwner.USER:
        return None
    verb = "rejects" if rule["verdict"] == "REJECT" else "drops"
    traffic = _traffic(drop, journey, evidence)
    if parse_rule(rule["text"]).is_random:
        verb = f"sometimes {verb}"
    cause = f"{place}'s firewall {verb} {traffic} by {rule_text(rule)}"
    action = "Remove the rule" if rule["number"] else "Accept this traffic, or change the policy"
    remedy = f"{action}: {removal(place, rule)}"
    return place.finding(FindingKind.FIREWALL_DROP, Depth.FIREWALL, cause, remedy)


def _not_forwarding(place: Place, drop: Step, _: Journey, evidence: Evidence) -> Finding | None:
    # Pods and clients do not forward: the route that led to them is wrong.
    routes = is_router(evidence, place.node)
    if not place.is_machine or not (routes or is_node(evidence, place.node)):
        return None
    return settings.not_forwarding(place, drop["device"], is_router=routes)


def _too_big(place: Place, drop: Step, journey: Journey, evidence: Evidence) -> Finding | None:
    before = journey.steps[: journey.steps.index(drop)]
    chosen = [s["device"] for s in before if place_of(s) == place_of(drop)][-1:]
    length = (drop["outer"] or drop["header"])["length"]
    candidates = filter(None, map(place.device, (*chosen, drop["device"])))
    device = next((each for each in candidates if each["mtu"] < length), None)
    limit = drop["mtu"] or (device["mtu"] if device else 0)
    where = f"{place}'s {device['name']}" if device else f"a route of {place}"
    if not limit and drop["link_mtu"]:
        limit, where = drop["link_mtu"], f"a link of {place}"
    cause = f"Packets over {limit} bytes are dropped at {where}"
    remedy = "Make the MTUs on the path equal"
    if device is not None:
        remedy = _mtu_remedy(place, device, limit, length, evidence)
    lost = next((step for step in journey.errors if step["event"] == "drop"), None)
    blocker = lost and place_at(evidence, *place_of(lost))
    icmp = devices.ICMP_NAMES[place.version]
    if lost and blocker and lost["rule"]:
        cause += f", and {blocker}'s firewall drops the {icmp} error that reports it"
        remedy = devices.with_icmp_allowed(remedy, place.version, removal(blocker, lost["rule"]))
    elif not journey.errors:
        cause += f" without an {icmp} error"
    remedy = remedy or f"Let the {icmp} errors reach the sender, or lower its MTU to {limit}"
    return place.finding(FindingKind.MTU, Depth.KERNEL, cause, remedy, so=devices.TRANSFERS_HANG)


def _mtu_remedy(place: Place, device: Device, limit: int, length: int, evidence: Evidence) -> str:
    """Return how to make a device carry ``length`` bytes; "" if its MTU should stay."""
    name, is_routed = device["name"], place.is_machine and evidence.topology.is_routed
    if is_routed and (nic := nics_of(evidence, place.node).get(name)):
        if nic.mtu <= limit:
            return "Raise the link's 'mtu' in the cluster file, or lower the pod network's MTU"
        return f"Restore the MTU: {place.command(f'ip link set {name} mtu {nic.mtu}')}"
    if device["kind"] in devices.TUNNELS:
        higher = devices.higher_tunnel_mtu(place, device, evidence)
    else:
        usual = devices.usual_mtus(evidence).get(name, 0) if place.is_machine else 0
        higher = usual if usual > limit else length
    return f"Raise the MTU: {place.command(f'ip link set {name} mtu {higher}')}" if higher else ""


def _martian(place: Place, drop: Step, _: Journey, evidence: Evidence) -> Finding | None:
    if drop["origin"] != DropOrigin.RP_FILTER:
        return None
    source = (drop["outer"] or drop["header"])["src"]
    return addresses.reverse_path(place, source, drop["device"], evidence)


def _conntrack_full(place: Place, *_: object) -> Finding:
    return settings.conntrack_full(place)


def _qdisc(place: Place, drop: Step, *_: object) -> Finding | None:
    device = place.device(drop["device"])
    return device and devices.qdisc(place, device)


def broken_link(place: Place, step: Step, _: Journey, evidence: Evidence) -> Finding:
    """Describe the fault that loses a packet, or that keeps its next hop from responding."""
    cause = step["note"].removesuffix(HEAL_HINT)
    if step["origin"] == DropOrigin.LINK_FAULT:
        cause = f"The link {cause}"
    far = machine_with(evidence, (step["outer"] or step["header"])["dst"])
    peer, so = "" if far == place.node else far, f"the {step['direction']} is lost at {place}"
    return place.finding(FindingKind.LINK, Depth.LINK, cause, heal_all(), peer, so)


def _bad_checksum(_: Place, drop: Step, journey: Journey, evidence: Evidence) -> Finding | None:
    wrapped = [s for s in journey.going(drop["direction"]) if s["event"] == "encap"]
    if not wrapped or drop["outer"] is None or drop["outer"]["tunnel"] != "vxlan":
        return None
    sender = place_at(evidence, wrapped[-1]["node"])
    return anomalies.bad_checksum(sender, wrapped[-1]["device"]) if sender else None


def _nat_exhausted(place: Place, _drop: Step, _: Journey, evidence: Evidence) -> Finding | None:
    return anomalies.recorded(place, FindingKind.NAT_EXHAUSTED, evidence)


def _no_socket(place: Place, drop: Step, journey: Journey, evidence: Evidence) -> Finding | None:
    asked = journey.steps[0]["header"]["dst"]
    if drop["direction"] != "reply" or drop["header"]["src"] == asked:
        return None
    machine = place_at(evidence, place.node)
    is_local = {step["node"] for step in journey.steps} == {place.node}
    if machine and is_local and (found := settings.bridge_bypasses_rules(machine)):
        return found
    cause = (
        f"The reply reaches {place} from {drop['header']['src']} instead of {asked}: it bypasses "
        "the conntrack entry that translated the request"
    )
    remedy = "Make the reply return the way the request came, or masquerade the request"
    return place.finding(FindingKind.UNTRANSLATED_REPLY, Depth.KERNEL, cause, remedy)


def _not_for_us(place: Place, drop: Step, *_: object) -> Finding | None:
    name = _IGNORES_PINGS[place.version]
    if drop["header"]["flags"] != "echo request" or not place.state["sysctls"].get(name):
        return None
    cause = f"{place} receives the ping and ignores it, because {name} is 1"
    remedy = f"Probe a port instead, or: {place.command(f'sysctl -w {name}=0')}"
    return place.finding(FindingKind.PINGS_IGNORED, Depth.KERNEL, cause, remedy)


_EXPLAINERS: Final[Mapping[str, Explainer]] = {
    "netfilter_drop": _firewall,
    "netfilter_reject": _firewall,
    "not_forwarding": _not_forwarding,
    "too_big": _too_big,
    "martian": _martian,
    "conntrack_full": _conntrack_full,
    "qdisc_drop": _qdisc,
    "link_broken": broken_link,
    "bad_checksum": _bad_checksum,
    "nat_exhausted": _nat_exhausted,
    "no_socket": _no_socket,
    "not_for_us": _not_for_us,
}
