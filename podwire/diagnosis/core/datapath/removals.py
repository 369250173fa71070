"""Explains a lost packet by something that a user had built, and that a later command removed.

No daemon wants such state, so its absence is no deviation, and only the journal shows it.  A
removed route, routing rule, address, neighbor entry or NAT rule is the cause if the packet would
have used it.  For the rules of a firewall, the node itself is asked: see ``rule_trials.py``.

For a removed NAT rule, only its addresses, protocol, destination ports and devices are compared
with the packet.

A removal is no suspect if the packet has since taken a newer route or NAT rule.  Neither is that of
a NAT rule which redirected a Service's port for at most two minutes, and so only hid its failure.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.datapath.loss import ROUTING_DROPS
from podwire.diagnosis.core.journal.machine_changes import (
    SAME_MISTAKE_S,
    all_removals,
    made_in,
    repetitions,
    shown_command,
    undo_everywhere,
)
from podwire.diagnosis.core.model.families import prefix_length
from podwire.diagnosis.core.model.finding import Depth, FindingKind, removing
from podwire.diagnosis.core.model.obstacle import listed
from podwire.diagnosis.core.packets.journey import outermost_header, place_of
from podwire.diagnosis.core.routing.deletions import undo_of
from podwire.diagnosis.core.services.addresses import frontend_of, is_within
from podwire.diagnosis.core.views.places import is_static_router, place_at, route_to
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.net.rule_text import saved_arguments
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from podwire.diagnosis.core.datapath.loss import Loss
    from podwire.diagnosis.core.journal.machine_changes import Made
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_changes import KernelEffect
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.net.steps import Header

# By the kind of an effect: its name in a sentence, and the kind of its finding.
_NOUNS: Final = {
    "route": ("route", FindingKind.ROUTE_MISSING),
    "ip-rule": ("ip rule", FindingKind.ROUTE_MISSING),
    "address": ("address", FindingKind.ADDRESS_MISSING),
    "neighbour": ("neighbor entry", FindingKind.of("neighbour-mismatch")),
    "rule": ("rule", FindingKind.RULES_MISMATCH),
}
_DISCARDING: Final = ("blackhole ", "prohibit ", "unreachable ", "throw ")
_REDIRECTING: Final = ("DNAT", "REDIRECT")


def needed_by(loss: Loss) -> Iterator[tuple[NetworkNamespace, Made]]:
    """Yield the removals of what a lost packet would have used, newest first."""
    for made in all_removals(loss.evidence):
        was_needed = _NEEDS.get(made.effect["kind"])
        place = place_at(loss.evidence, made.node, made.netns)
        if not (was_needed and place and made.change["undo"]):
            continue
        if _was_tried_on_service(loss, made) or _was_exemption(loss, made):
            continue
        if was_needed(loss, place, made) and not _has_followed_newer(loss, made):
            yield place, made


def _was_tried_on_service(loss: Loss, removal: Made) -> bool:
    """Return whether a short-lived NAT rule has only hidden the failure of a Service."""
    is_redirection = _value_after("-j", removal.effect["before"]) in _REDIRECTING
    if not is_redirection or removal.lifetime_s > SAME_MISTAKE_S:
        return False
    return frontend_of(loss.exchange, loss.evidence) is not None


def _was_exemption(loss: Loss, removal: Made) -> bool:
    """Return whether a removed rule would not have masqueraded a request that needed it either."""
    target = _value_after("-j", removal.effect["before"])
    return target in ("ACCEPT", "RETURN") and loss.unmasqueraded is not None


def _has_followed_newer(loss: Loss, removal: Made) -> bool:
    """Return whether the packet has taken a route or a NAT rule that is newer than a removal."""
    for step in loss.steps:
        for made in made_in(place_of(step), loss.evidence):
            if made.change is removal.change or made.age_s > removal.age_s:
                break
            if _is_used(made.effect, step):
                return True
    return False


def _is_used(effect: KernelEffect, step: Step) -> bool:
    """Return whether a step shows the route or NAT rule that an effect has added."""
    rule, route = step["rule"], step["route"]
    if rule is not None and rule["table"] == "nat":
        return effect["after"] == f"-A {rule['chain']} {rule['text']}"
    is_added_route = effect["kind"] == "route" and bool(effect["after"])
    return is_added_route and route is not None and route["dst"] == effect["subject"]


def describe(loss: Loss, place: NetworkNamespace, made: Made) -> Finding:
    """Return the finding for a removal that has lost a packet."""
    effect, command = made.effect, shown_command(made.change)
    noun, kind = _NOUNS[effect["kind"]]
    table = effect["subject"].partition("/")[0]
    before = f"-t {table} {effect['before']}" if effect["kind"] == "rule" else effect["before"]
    if effect["after"]:
        problem = f"{place}'s {noun} '{before}' was replaced with '{effect['after']}' by {command}"
    else:
        problem = f"{place} has lost its {noun} '{before}', which {command} removed"
    if loss.is_reply and effect["kind"] == "route":
        problem = f"The request arrives, but its reply does not: {problem}"
    undo = undo_everywhere(made.node, made.change, loss.evidence)
    remedy = Remedy("Undo that command", undo, purpose="undo")
    consequence = "the address is not translated as before" if noun == "rule" else loss.fate
    if machines := loss.looping_machines:
        kind, consequence = FindingKind.ROUTING_LOOP, f"packets loop between {listed(machines)}"
    finding = place.finding(kind, Depth.KERNEL, problem, remedy, so=consequence)
    undone = [made, *repetitions(made.node, made.change, loss.evidence)]
    return removing(finding, undo_of(undone, loss.evidence))


def _value_after(keyword: str, text: str, default: str = "") -> str:
    words = text.split(" ")
    return words[words.index(keyword) + 1] if keyword in words[:-1] else default


class _Lookup(NamedTuple):
    """A routing decision; ``prefix`` and ``table`` are those of the chosen route, or ""."""

    source: str
    address: str
    in_device: str
    prefix: str
    table: str
    gateway: str = ""


def _is_explained_elsewhere(loss: Loss, place: NetworkNamespace) -> bool:
    """Return whether a packet that a namespace has routed on was lost for a known reason.

    The removed route may then have been a mistake that the user has repaired.  Between routers
    that users configure, such a reason is itself only a result of their routes.
    """
    has_ended_here = place == loss.place and loss.reason in (*ROUTING_DROPS, "not-sent")
    if has_ended_here:
        return False
    # A gateway that exists is silent because of its link or its own settings.
    has_gateway = loss.next_hop != loss.address and loss.next_hop in loss.evidence.owners
    if loss.reason == "too_big" or (loss.reason == "neigh_failed" and has_gateway):
        return True
    return loss.has_obstacle and not is_static_router(loss.evidence, place.node)


def _failed_lookups(loss: Loss, place: NetworkNamespace) -> Iterator[_Lookup]:
    """Yield the decisions in a namespace after which a packet did not get to its address."""
    if loss.is_intended or _is_explained_elsewhere(loss, place):
        return
    if loss.end is None and place == loss.place:
        # The packet was never sent, so no step shows the route that has rejected it.
        used = route_to(loss.address, place.state["routes"])
        yield _Lookup("", loss.address, "", used["dst"] if used else "", "main")
    for step, address in loss.lookups_at(place):
        # A packet that fails a check of its source has come by the wrong device.
        has_arrived = loss.reason != "martian" and loss.has_reached(address, step)
        route, source = step["route"], outermost_header(step)["src"]
        if route and not has_arrived:
            chosen = (route["dst"], route["table"], route["via"])
            yield _Lookup(source, address, step["in_device"], *chosen)
        elif route is None and step["event"] == "drop":
            yield _Lookup(source, address, step["in_device"], "", "")


def _needs_route(loss: Loss, place: NetworkNamespace, made: Made) -> bool:
    """Return whether a lookup, or the check of the packet's source, would have used a route."""
    prefix, table = made.effect["subject"], _value_after("table", made.effect["before"], "main")
    route = made.effect["before"]
    # The kernel's own route has gone with an address or a device.
    if route.startswith(_DISCARDING) or _value_after("proto", route) == "kernel":
        return False
    if loss.reason == "martian" and place == loss.place and is_within(loss.source, prefix):
        return True
    for lookup in _failed_lookups(loss, place):
        has_same_gateway = lookup.gateway and lookup.gateway == _value_after("via", route)
        if has_same_gateway or not is_within(lookup.address, prefix):
            continue
        if table != "main" and not any(_selects(e, lookup, table) for e in _routing_rules(place)):
            continue
        if not lookup.prefix or (table != "main" and lookup.table == "main"):
            return True
        if lookup.table == table and prefix_length(lookup.prefix) <= prefix_length(prefix):
            return True
    return False


def _routing_rules(place: NetworkNamespace) -> list[str]:
    deviations = place.state["deviations"]
    return [each["found"] for each in deviations if each["kind"] == "foreign-rule"]


def _selects(rule: str, lookup: _Lookup, table: str) -> bool:
    """Return whether a routing rule sends a packet to a table; a mark is assumed to match."""
    matches = _value_after("iif", rule) in ("", lookup.in_device or "lo")
    for keyword, address in (("from", lookup.source), ("to", lookup.address)):
        prefix = _value_after(keyword, rule, "all")
        if prefix != "all" and not (address and is_within(address, prefix)):
            matches = False
    return _value_after("lookup", rule) == table and matches != (" not " in rule)


def _needs_routing_rule(loss: Loss, place: NetworkNamespace, made: Made) -> bool:
    """Return whether an ip rule would have sent the packet to a table with a route for it."""
    for lookup in _failed_lookups(loss, place):
        for route in place.state["routes"]:
            has_route = route["type"] == "unicast" and is_within(lookup.address, route["dst"])
            if has_route and _selects(made.effect["before"], lookup, route["table"]):
                return True
    return False


def _needs_address(loss: Loss, place: NetworkNamespace, made: Made) -> bool:
    """Return whether the packet was for an address, or would have left through its subnet."""
    prefix = made.effect["subject"]
    address = prefix.partition("/")[0]
    if address in loss.evidence.owners:
        return False
    if address in (loss.address, loss.target, loss.next_hop):
        return True
    for lookup in _failed_lookups(loss, place):
        is_wider = not lookup.prefix or prefix_length(lookup.prefix) < prefix_length(prefix)
        if is_wider and is_within(lookup.address, prefix):
            return True
    return False


def _needs_neighbour(loss: Loss, place: NetworkNamespace, made: Made) -> bool:
    """Return whether the next hop cannot be resolved without a permanent entry."""
    is_unresolved = loss.reason == "neigh_failed" and place == loss.place
    return is_unresolved and loss.next_hop == made.effect["subject"] and not loss.is_intended


def _needs_rule(loss: Loss, place: NetworkNamespace, made: Made) -> bool:
    """Return whether a rule would have translated or marked the request, or exempted it."""
    rule = made.effect["before"]
    if not rule.startswith("-A "):
        return False
    target = _value_after("-j", rule)
    # Any rule of the table nat decides about a translation; those of a Service are kube-proxy's.
    is_decisive = made.effect["subject"].startswith("nat/") or target in ("MARK", "CONNMARK")
    if not is_decisive or target in ("LOG", "") or loss.is_untranslated:
        return False
    if target not in _REDIRECTING and (loss.is_intended or not loss.depends_on_rules):
        return False
    if loss.rule is not None and loss.rule["owner"] != RuleOwner.USER:
        return False  # a daemon's rule has its own explanation
    if loss.rule is not None and target in _REDIRECTING and not _is_own_drop(loss, place):
        return False
    requests = [step for step in loss.steps_at(place) if step["direction"] == "request"]
    devices = {
        "-i": {step["in_device"] for step in requests},
        "-o": {step["route"]["device"] for step in requests if step["route"]},
    }
    return any(_may_match(rule, outermost_header(step), devices) for step in requests)


def _is_own_drop(loss: Loss, place: NetworkNamespace) -> bool:
    """Return whether a packet that is no longer redirected has met the dialed host's firewall."""
    return place == loss.place and loss.target == loss.exchange.address


def _may_match(rule: str, header: Header, devices: Mapping[str, set[str]]) -> bool:
    """Compare a rule's addresses, protocol, ports and devices; its other matches may be true."""
    words = ["", *saved_arguments(rule)]
    for before, option, value in zip(words, words[1:], words[2:], strict=False):
        if option in ("-s", "-d"):
            matches = is_within(header["src" if option == "-s" else "dst"], value)
        elif option == "-p":
            matches = value.removeprefix("ipv6-") == header["protocol"]
        elif option in ("--dport", "--dports"):
            matches = _has_port(value, header["dport"])
        elif option in devices:
            names = devices[option] - {""}
            stem, is_pattern = value.removesuffix("+"), value.endswith("+")
            matches = any(name.startswith(stem) if is_pattern else name == value for name in names)
        else:
            continue
        if matches == (before == "!"):
            return False
    return True


def _has_port(ports: str, port: int) -> bool:
    for part in ports.split(","):
        first, _, last = part.partition(":")
        if first.isdigit() and int(first) <= port <= int(last or first):
            return True
    return False


_NEEDS: Final[Mapping[str, Callable[[Loss, NetworkNamespace, Made], bool]]] = {
    "route": _needs_route,
    "ip-rule": _needs_routing_rule,
    "address": _needs_address,
    "neighbour": _needs_neighbour,
    "rule": _needs_rule,
}
