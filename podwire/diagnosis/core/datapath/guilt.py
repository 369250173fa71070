"""Rates a deviation by its part in the path of a lost packet.

Each node reports its *deviations*: state that nothing in the cluster wants, such as a stray route,
and wanted state that is missing.  Most of them have nothing to do with a given loss.  For a packet
that node-0 drops with the reason "not_forwarding"::

    node-0: net.ipv4.ip_forward is 0           CERTAIN: the kernel consults it for this drop
    node-0: a device of another pod is down    POSSIBLE: routes may have gone with it
    node-1: net.ipv4.ip_default_ttl is 5       NONE
"""

from __future__ import annotations

from enum import IntEnum
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.datapath import user_addresses
from podwire.diagnosis.core.journal.machine_changes import (
    origin_of,
)
from podwire.diagnosis.core.model.families import host_prefix, prefix_length
from podwire.diagnosis.core.packets.journey import place_of
from podwire.diagnosis.core.routing.deletions import discarded_subnets
from podwire.diagnosis.core.routing.deviations import (
    deviations_at,
    key_of,
)
from podwire.diagnosis.core.services.addresses import is_within
from podwire.diagnosis.core.views.places import is_router, is_static_router, place_with
from podwire.emulator.host.control.wants import EGRESS

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from podwire.diagnosis.core.datapath.loss import Loss
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.host.control.node_state import Mismatch


class Guilt(IntEnum):
    """How a deviation relates to a loss."""

    NONE = 0
    # It concerns an address or a device of the packet.
    POSSIBLE = 1
    # The packet took another path because of it.
    LIKELY = 2
    # The kernel's reason for the drop depends on it.
    CERTAIN = 3


_SOURCE_CHECKS: Final = ("rp_filter", "accept_local", "route_localnet", "src_valid_mark")
# By ``Loss.reason``: parts of the names of the sysctls that the kernel consults for it.
_SYSCTLS: Final = {
    "not_forwarding": ("forward",),
    "martian": _SOURCE_CHECKS,
    "ttl_expired": ("ip_default_ttl", "hop_limit"),
    "not_for_us": ("echo_ignore",),
    "neigh_failed": (".neigh.", *_SOURCE_CHECKS),
    "neigh_queue_full": (".neigh.",),
    "not-sent": ("ip_local_", "ping_group_range"),
}
# The sysctls that decide whether a next hop replies to ARP.
_REPLYING: Final = ("arp_", "proxy_", "medium_id", "forward", *_SOURCE_CHECKS)
# The sysctls that decide whether a later packet finds its connection.
_TRACKING: Final = ("nf_conntrack_tcp_", "nf_conntrack_udp_", "nf_conntrack_icmp", "bridge-nf-call")


def guilt_of(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> Guilt:
    """Rate a deviation in a namespace by the rule for its kind."""
    rate = _RATINGS.get(key_of(deviation))
    return rate(loss, place, deviation) if rate else Guilt.NONE


def _possible_if(condition: bool) -> Guilt:
    return Guilt.POSSIBLE if condition else Guilt.NONE


def _likely_if(condition: bool) -> Guilt:
    return Guilt.LIKELY if condition else Guilt.NONE


def _contains_any(name: str, parts: Iterable[str]) -> bool:
    return any(part in name for part in parts)


def _rate_sysctl(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> Guilt:
    """Rate a changed sysctl by whether the kernel consults it for this kind of loss."""
    name, device = deviation["subject"], deviation["device"]
    if name.endswith("disable_ipv6"):
        return _rate_disabled_ipv6(loss, place, deviation)
    if device and device not in loss.devices_at(place):
        return Guilt.NONE
    is_consulted = _contains_any(name, _SYSCTLS.get(loss.reason, ()))
    if loss.reason == "ttl_expired":
        return _rate_ttl(loss, place, deviation) if is_consulted else Guilt.NONE
    if place == loss.place and is_consulted:
        # The next hop may also have stayed silent for a reason of its own.
        return Guilt.LIKELY if loss.reason == "neigh_failed" else Guilt.CERTAIN
    if loss.reason == "neigh_failed" and place != loss.place:
        # A pod's node responds for the pod's gateway, but not for another pod on its link.
        is_next_hop = place == place_with(loss.evidence, loss.next_hop)
        is_for_pod = is_within(loss.next_hop, loss.evidence.pod_cidr)
        should_reply = is_next_hop or (place.node == loss.place.node and not is_for_pod)
        return _likely_if(should_reply and _contains_any(name, _REPLYING))
    is_later_packet = loss.is_reply or loss.exchange.purpose != "connect"
    return _possible_if(is_later_packet and _contains_any(name, _TRACKING))


def _rate_ttl(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> Guilt:
    """Rate a default TTL, which only the sender of a packet or of its tunnel packet applies."""
    assert loss.end is not None
    sent = loss.journey.going(loss.end["direction"])
    senders = sent[:1]
    if loss.end["outer"]:
        senders += [step for step in sent if step["outer"] and step["event"] in ("encap", "sent")]
    if place.key not in map(place_of, senders):
        return Guilt.NONE
    found, wanted = deviation["found"], deviation["wanted"]
    is_lowered = found.isdigit() and wanted.isdigit() and int(found) < int(wanted)
    return Guilt.CERTAIN if is_lowered and not loss.looping_machines else Guilt.POSSIBLE


def _rate_device(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> Guilt:
    """Rate a device that cannot carry packets, or has lost its address."""
    is_used = deviation["device"] in loss.devices_at(place)
    is_veth_of_pod = bool(deviation["pod"])
    if is_veth_of_pod:
        return _likely_if(is_used and loss.is_in_transit)
    if loss.is_in_transit and (is_used or not place.is_machine):
        return Guilt.LIKELY
    # The device's routes have gone with it, but a router has other paths.
    return _possible_if(not is_router(loss.evidence, place.node))


def _rate_link_layer(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> Guilt:
    """Rate a MAC address or hairpin mode, which affect only the frames that a device receives."""
    if deviation["aspect"] == "hairpin":
        has_symptom = loss.reason == "fdb_miss"
    else:
        has_symptom = loss.reason in ("not_for_us", "neigh_failed", "")
    return _possible_if(has_symptom and deviation["device"] in loss.devices_at(place))


def _rate_disabled_ipv6(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> Guilt:
    """Rate a sysctl or an MTU, which has a ``reason`` if it has disabled IPv6 on a device."""
    is_disabled = place.version == 6 and deviation["reason"]
    if is_disabled and _rate_device(loss, place, deviation) is not Guilt.NONE:
        return Guilt.CERTAIN
    return Guilt.NONE


def _rate_tunnel_entry(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> Guilt:
    """Rate a neighbor or forwarding entry by whether the packet needed its IP or MAC address."""
    needed: set[str] = set()
    for step in loss.steps_at(place):
        needed.update((step["next_hop"], step["mac"]))
        if step["route"]:
            needed.add(step["route"]["via"])
    return _likely_if(deviation["subject"] in needed)


def _rate_routing(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> Guilt:
    """Rate a route, routing rule or address, whose ``subject`` is the prefix that it covers."""
    prefix, kind = deviation["subject"], deviation["kind"]
    if kind == "foreign-route" and not _is_stray(deviation, place, loss.evidence):
        return Guilt.NONE
    if kind == "foreign-route" and _has_supplemented_protocol(loss, place):
        return Guilt.NONE
    discarded = discarded_subnets(place, deviation, loss.evidence) if place == loss.place else ()
    if any(is_within(loss.address, each) for each in discarded):
        return Guilt.LIKELY
    endpoint = loss.looping_endpoint if place == loss.place else ""
    if kind == "foreign-route" and endpoint and is_within(endpoint, prefix):
        return Guilt.LIKELY
    decided = [
        (step, address)
        for step, address in loss.lookups_at(place)
        if _has_decided(deviation, step) and is_within(address, prefix)
    ]
    is_only_for_dialed = all(address == loss.exchange.address for _, address in decided)
    if is_only_for_dialed and user_addresses.serves(loss, place, deviation):
        return Guilt.NONE
    if loss.reason == "martian" and place == loss.place and is_within(loss.source, prefix):
        return Guilt.LIKELY if kind == "foreign-rule" else Guilt.CERTAIN
    if decided and is_only_for_dialed and user_addresses.gateway_for(loss, place, deviation):
        return Guilt.POSSIBLE  # the cluster has no path of its own from which this one diverts
    if decided:
        step, address = decided[0]
        # A packet that got to the right place all the same was probably lost otherwise.
        return Guilt.POSSIBLE if loss.has_reached(address, step) else Guilt.LIKELY
    if kind in ("foreign-route", "foreign-address") and prefix in loss.bgp_prefixes:
        return Guilt.POSSIBLE
    # Kernels also look up a packet's source and next hop, and sockets their destination.
    is_checked = loss.reason in ("neigh_failed", "not-sent") or loss.depends_on_rules
    return _possible_if(is_checked and any(is_within(ip, prefix) for ip in loss.addresses))


def _has_supplemented_protocol(loss: Loss, place: NetworkNamespace) -> bool:
    """Return whether a node of a custom network has passed a packet for a pod on to another node.

    A user's route that does so may well be one that the protocol has failed to install.
    """
    evidence = loss.evidence
    if not evidence.has_custom_network or not is_within(loss.address, evidence.pod_cidr):
        return False
    nodes = {each.name for each in evidence.topology.of_kind("node")}
    is_relayed = place.is_machine and loss.place.node in nodes - {place.node}
    return is_relayed and place.node not in loss.looping_machines


def _is_stray(route: Mismatch, place: NetworkNamespace, evidence: Evidence) -> bool:
    """Return whether a route that no daemon wants can be a fault by itself."""
    if is_static_router(evidence, place.node) or _leads_to_its_pod(route, place, evidence):
        return False
    if route["table"] in ("main", "local"):
        return True
    # Another table has an effect only through an ip rule, which is usually the fault.
    return _overrides_earlier_route(route, place, evidence)


def _leads_to_its_pod(route: Mismatch, place: NetworkNamespace, evidence: Evidence) -> bool:
    """Return whether it is a plain host route to a pod's own veth, as a user's CNI plugin adds."""
    veth = place.device(route["device"])
    address = route["subject"].partition("/")[0]
    if veth is None or veth["master"] or route["subject"] != host_prefix(address):
        return False
    if not place.is_machine or route["found"] != f"{route['subject']} dev {veth['name']}":
        return False
    pod = place_with(evidence, address)
    if pod is None or pod.is_machine or pod.node != place.node:
        return False
    return any(each["peer_index"] == veth["index"] for each in pod.devices_with(address))


def _overrides_earlier_route(route: Mismatch, place: NetworkNamespace, evidence: Evidence) -> bool:
    """Return whether a route was added to a table in use, which had a route for its prefix."""
    origin = origin_of(route, place.key, evidence)
    if origin is None:
        return False
    network, length = route["subject"].partition("/")[0], prefix_length(route["subject"])
    earlier_kinds = set()
    for other in deviations_at(place, evidence):
        if other == route or other["table"] != route["table"]:
            continue
        if not is_within(network, other["subject"]) or prefix_length(other["subject"]) > length:
            continue
        made = origin_of(other, place.key, evidence)
        if made is None or made.age_s >= origin.age_s:
            earlier_kinds.add(other["kind"])
    return earlier_kinds >= {"foreign-route", "foreign-rule"}


def _has_decided(deviation: Mismatch, lookup: Step) -> bool:
    """Return whether a deviation explains the result of a lookup for an address in its prefix."""
    prefix, kind, route = deviation["subject"], deviation["kind"], lookup["route"]
    if kind == "foreign-rule":
        return lookup["event"] == "ip-rule" and lookup["note"] == deviation["found"]
    if route is None:
        return lookup["event"] == "drop"
    if kind == "route":
        # A more specific route would have won against the wanted one anyway.
        return prefix_length(route["dst"]) <= prefix_length(prefix)
    # An address also makes its subnet's broadcast or anycast address the machine's own.
    if kind == "foreign-address" and route["type"] in ("local", "broadcast", "anycast"):
        return True
    return route["dst"] == prefix


def _rate_rules(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> Guilt:
    """Rate the missing rules of a daemon, or an ipset with wrong members."""
    if deviation["pod"]:
        return _rate_rules_of_pod(loss, place, deviation)
    if not loss.depends_on_rules or not loss.steps_at(place):
        return Guilt.NONE
    # An ipset matters only where a rule has dropped the packet.
    is_dropped_here = place == loss.place and loss.rule is not None
    return _possible_if(deviation["kind"] == "rules" or is_dropped_here)


def _rate_rules_of_pod(loss: Loss, place: NetworkNamespace, deviation: Mismatch) -> Guilt:
    """Rate a CNI plugin's rules for one pod by the translation that a packet has missed."""
    requests = [step for step in loss.steps_at(place) if step["direction"] == "request"]
    if not requests:
        return Guilt.NONE
    pod = deviation["pod"]
    lacks_reply = loss.is_reply or bool(loss.unmasqueraded)
    needs_masquerading = lacks_reply and all(step["event"] != "snat" for step in requests)
    if deviation["affects"] == EGRESS:
        is_own = requests[0]["header"]["src"] == pod
        is_to_pod = loss.exchange.receiver[0] in loss.evidence.pods_by_address
        return _likely_if(is_own and needs_masquerading and not is_to_pod)
    if loss.host_port_pod != pod:
        return Guilt.NONE
    if all(step["header"]["dst"] != pod for step in requests):
        return Guilt.CERTAIN
    return _possible_if(loss.is_reply and not deviation["found"])


# By ``key_of``: the function that rates a deviation.
_RATINGS: Final[Mapping[str, Callable[[Loss, NetworkNamespace, Mismatch], Guilt]]] = {
    "sysctl": _rate_sysctl,
    "mtu": _rate_disabled_ipv6,
    **dict.fromkeys(("missing", "down", "master", "address", "tunnel"), _rate_device),
    **dict.fromkeys(("mac", "hairpin"), _rate_link_layer),
    **dict.fromkeys(("neighbour", "fdb"), _rate_tunnel_entry),
    **dict.fromkeys(("route", "ip-rule"), _rate_routing),
    **dict.fromkeys(("foreign-route", "foreign-rule", "foreign-address"), _rate_routing),
    **dict.fromkeys(("rules", "set"), _rate_rules),
}
