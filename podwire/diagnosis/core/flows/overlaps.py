"""Keeps a user's route, ip rule or address that also serves destinations outside the cluster.

A VPN's route can capture the cluster's packets, but deleting it cuts off the hosts behind the VPN.
No walk shows that, as they are not emulated.  So if a deletion changes the route lookup for a
prefix outside the cluster's ranges, the remedy becomes an *exception* for those ranges (right)::

    ip rule 5270 lookup 52            ip rule add pref 5269 to 10.244.0.0/16 lookup main
    10.0.0.0/8 dev wg0 table 52       ip route add throw 10.244.0.0/16 table 52
    10.0.0.0/8 dev wg0                ip route add 10.3.0.0/24 via 172.17.4.1 dev eth0

A route that leads to no link of the user's, such as a blackhole, has no hosts behind it.  It is
kept only if it names a prefix around one of the cluster's ranges.
"""

from __future__ import annotations

from ipaddress import IPv4Network, IPv6Network, ip_network
from itertools import pairwise
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.datapath.user_addresses import is_added, is_of_cluster
from podwire.diagnosis.core.journal.machine_changes import made_in, parse_route
from podwire.diagnosis.core.model.families import DEFAULT_ROUTES
from podwire.diagnosis.core.model.finding import Removal
from podwire.diagnosis.core.model.obstacle import MAX_REPAIRED, reported
from podwire.diagnosis.core.views.places import (
    is_router,
    place_at,
    place_with,
    places,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.views.places import NetworkNamespace
    from podwire.emulator.host.control.node_changes import Deletion
    from podwire.emulator.host.control.node_state import Route

Network = IPv4Network | IPv6Network

# For one route, rule or address; more would not be a readable command.
MAX_EXCEPTIONS: Final = 8


class Overlap(NamedTuple):
    """Why something stays: the prefix that it ``serves``, and the cluster's ranges it diverts."""

    serves: str
    # Such as "the pod range 10.244.0.0/16".
    diverted: tuple[str, ...]
    exceptions: tuple[Deletion, ...]


def first_overlap(removal: Removal, evidence: Evidence) -> tuple[Deletion, Overlap] | None:
    """Return the first of a removal's deletions that must not run, and why."""
    for deletion in removal.deletions:
        # A duplicate address cannot stay, whatever its subnet is.
        is_duplicate = removal.needs_reaction and "addr" in deletion.command[:3]
        if not is_duplicate and (overlap := _overlap_of(deletion, evidence)):
            return deletion, overlap
    return None


def narrowed(removal: Removal, evidence: Evidence) -> Removal | None:
    """Return a removal with exceptions in place of what must stay; None if there are none."""
    if first_overlap(removal, evidence) is None:
        return removal
    commands: dict[Deletion, None] = {}
    for deletion in removal.deletions:
        overlap = _overlap_of(deletion, evidence)
        if overlap is None and removal.undone:
            return None  # a walk cannot combine an undo with exceptions
        if overlap is None:
            commands[deletion] = None
            continue
        if not 0 < len(overlap.exceptions) <= MAX_EXCEPTIONS:
            return None
        for each in (deletion, *_elsewhere(deletion, evidence)):
            if found := _overlap_of(each, evidence):
                commands |= dict.fromkeys(found.exceptions)
    return Removal(tuple(commands), withdrawals=removal.withdrawals)


def lost_subnets(removal: Removal, evidence: Evidence) -> list[str]:
    """Return "SUBNET from DEVICE" for each subnet that a user's device loses with an address."""
    lost = []
    for deletion in removal.deletions:
        place = _place_of(deletion, evidence)
        if place and deletion.command[:3] == ("ip", "addr", "del"):
            subnet, device = ip_network(deletion.command[3], strict=False), deletion.command[-1]
            if subnet.num_addresses > 1 and _is_users_device(place, device):
                lost.append(f"{subnet} from {device}")
    return list(dict.fromkeys(lost))


def _view_of(deletion: Deletion, evidence: Evidence) -> Evidence:
    is_ipv6 = "-6" in deletion.command[:2] or any(":" in word for word in deletion.command[3:5])
    return evidence.of_version(6 if is_ipv6 else 4)


def _place_of(deletion: Deletion, evidence: Evidence) -> NetworkNamespace | None:
    return place_at(_view_of(deletion, evidence), deletion.node, deletion.netns)


def _elsewhere(deletion: Deletion, evidence: Evidence) -> list[Deletion]:
    """Return the same deletion for each other machine that has what it deletes."""
    own = _place_of(deletion, evidence)
    if own is None or not own.is_machine:
        return []
    found = []
    for place in places(_view_of(deletion, evidence)):
        if place.is_machine and place.node != own.node:
            repairs = (reported(each["repair"]) for each in place.state["deviations"])
            if any(e and place.deletion(e).command == deletion.command for e in repairs):
                found.append(deletion._replace(node=place.node))
    return found[: MAX_REPAIRED - 1]


def _overlap_of(deletion: Deletion, evidence: Evidence) -> Overlap | None:
    place, evidence = _place_of(deletion, evidence), _view_of(deletion, evidence)
    # Routers lead only to each other and to machines, so walks see all that their routes do.
    if place is None or is_router(evidence, place.node):
        return None
    match [word for word in deletion.command if word != "-6"]:
        case ["ip", "rule", "del", "pref", preference, *words]:
            return _of_rule(place, int(preference), words, evidence)
        case ["ip", "route", "del", *words]:
            return _of_routes(place, _matching_routes(place, words)[:1], evidence)
        case ["ip", "addr", "del", address, "dev", device]:
            return _of_address(place, address, device, evidence)
    return None


def _of_rule(
    place: NetworkNamespace, preference: int, words: Sequence[str], evidence: Evidence
) -> Overlap | None:
    options = dict(pairwise(words))
    everywhere = DEFAULT_ROUTES[place.version]
    selected = ip_network(everywhere if "not" in words else options.get("to", everywhere))
    main = _table(place, "main")
    if "lookup" in options:
        routes = _table(place, options["lookup"])
    else:
        # An ip rule without a table discards packets.
        routes = [parse_route(str(selected), "blackhole")]
    taken = [
        (max(_prefix(each), selected, key=lambda network: network.prefixlen), each)
        for each in routes
        if each["type"] != "throw" and _prefix(each).overlaps(selected)
    ]
    changed = [(dst, each) for dst, each in taken if _path(each) != _path(_lookup(main, dst))]
    served = [dst for dst, each in changed if _serves_outside(place, dst, each, evidence)]
    if not served:
        return None
    diverted = {}
    for network, name in evidence.derived(_ranges).items():
        # A more specific route of the table, such as a throw route, may except it already.
        covering = _lookup(routes, network)
        deciding = (dst for dst, each in taken if each is covering or _is_in(dst, network))
        if any(dst.overlaps(network) for dst in deciding):
            diverted[network] = name
    lines = [f"ip rule add pref {preference - 1} to {each} lookup main" for each in diverted]
    return _overlap(place, served, diverted, lines if preference else [])


def _of_routes(
    place: NetworkNamespace, lost: Sequence[Route], evidence: Evidence
) -> Overlap | None:
    """Return why routes of a namespace must stay, or None."""
    served: list[Network] = []
    diverted: dict[Network, str] = {}
    lines: list[str] = []
    for route in lost:
        dst, table = _prefix(route), _table(place, route["table"])
        others = [each for each in table if not any(each is gone for gone in lost)]
        if replaced := _replaced_by(route, place, evidence):
            if _leads_to_users_link(place, replaced, evidence):
                continue  # the user's links keep the prefix
            others.append(replaced)
        is_changed = _path(_lookup(others, dst)) != _path(route)
        if is_changed and _serves_outside(place, dst, route, evidence):
            served.append(dst)
        for network, name in evidence.derived(_ranges).items():
            if _lookup(table, network) is route or _is_in(dst, network):
                diverted[network] = name
                if network.prefixlen > dst.prefixlen:
                    lines += _route_around(route, network, _lookup(others, network))
    return _overlap(place, served, diverted, lines) if served else None


def _replaced_by(route: Route, place: NetworkNamespace, evidence: Evidence) -> Route | None:
    """Return the route whose place a user's route has taken, if the journal knows one."""
    for made in made_in(place.key, evidence):
        if not made.has_replaced_route:
            continue
        if route in _matching_routes(place, made.effect["after"].split(" ")):
            return parse_route(route["dst"], made.effect["before"])
    return None


def _route_around(route: Route, network: Network, former: Route | None) -> Iterator[str]:
    """Yield the command that gives a range the path that it would have without a route."""
    if (former is None or former["type"] == "throw") and route["table"] != "main":
        yield f"ip route add throw {network} table {route['table']}"
    elif former is not None and former["type"] == "unicast" and former["device"]:
        via = f" via {former['via']}" if former["via"] else ""
        table = f" table {route['table']}" if route["table"] != "main" else ""
        yield f"ip route add {network}{via} dev {former['device']}{table}"


def _of_address(
    place: NetworkNamespace, address: str, device: str, evidence: Evidence
) -> Overlap | None:
    """Return why an address must stay: for the routes that go with it, or for a bridge's ports."""
    subnet, link = ip_network(address, strict=False), place.device(device)
    if link is None:
        return None
    # In IPv4, a device loses all its routes with its last address.
    is_last = place.version == 4 and link["addresses"] == [address]
    routes = (e for e in place.state["routes"] if e["device"] == device and e["table"] != "local")
    lost = [each for each in routes if is_last or _prefix(each) == subnet]
    if overlap := _of_routes(place, lost, evidence):
        return overlap
    has_ports = any(each["master"] == device for each in place.state["devices"])
    if not (has_ports and subnet.num_addresses > 1 and _is_users_device(place, device)):
        return None
    ranges = evidence.derived(_ranges)
    return _overlap(place, [subnet], {e: ranges[e] for e in ranges if e.overlaps(subnet)}, [])


def _overlap(
    place: NetworkNamespace,
    served: Sequence[Network],
    diverted: Mapping[Network, str],
    lines: Sequence[str],
) -> Overlap:
    widest = min(served, key=lambda each: each.prefixlen)
    names = tuple(f"{name} {network}" for network, name in diverted.items())
    return Overlap(str(widest), names, tuple(place.deletion(e.split(" ")) for e in lines))


def _serves_outside(
    place: NetworkNamespace, dst: Network, route: Route, evidence: Evidence
) -> bool:
    """Return whether a route matters for destinations in a prefix that no walk can reach."""
    ranges = evidence.derived(_ranges)
    if dst.is_link_local or dst.is_multicast or any(_is_in(dst, each) for each in ranges):
        return False
    if dst.num_addresses == 1:
        host = str(dst.network_address)
        if is_of_cluster(host, evidence) or is_added(host, evidence):
            return False
    if _leads_to_users_link(place, route, evidence):
        return True
    return dst.prefixlen > 0 and any(dst.overlaps(each) for each in ranges)


def _leads_to_users_link(place: NetworkNamespace, route: Route, evidence: Evidence) -> bool:
    """Return whether a route uses a device, a subnet or a gateway that a user has set up."""
    if route["type"] != "unicast":
        return False
    if _is_users_device(place, route["device"]):
        return True
    if not route["via"]:
        return False
    added = (e for e in place.state["deviations"] if e["kind"] == "foreign-address")
    if any(_is_in(ip_network(route["via"]), ip_network(e["found"], strict=False)) for e in added):
        return True
    gateway = place_with(evidence, route["via"])
    return gateway is not None and bool(gateway.added_addresses)


def _is_users_device(place: NetworkNamespace, name: str) -> bool:
    """Return whether a device has no address of the cluster, and is no NIC or link to a pod."""
    device = place.device(name)
    if device is None or device["kind"] in ("lo", "underlay"):
        return False
    addresses = {each.partition("/")[0] for each in device["addresses"]}
    addresses = {each for each in addresses if not ip_network(each).is_link_local}
    return addresses <= {*place.added_addresses} and (bool(addresses) or device["kind"] != "veth")


def _ranges(evidence: Evidence) -> dict[Network, str]:
    """Return the cluster's ranges with their names, without those that another one contains."""
    named = [(evidence.pod_cidr, "the pod range"), (evidence.service_cidr, "the Service range")]
    for pool in evidence.all("IPPool.crd.projectcalico.org"):
        named.append((pool.get("spec", {}).get("cidr", ""), "the IP pool"))
    for place in places(evidence):
        added = place.added_addresses
        for nic in (each for each in place.state["devices"] if each["kind"] == "underlay"):
            own = (each for each in nic["addresses"] if each.partition("/")[0] not in added)
            named += [(each, "the machines' subnet") for each in own]
    ranges: dict[Network, str] = {}
    for text, name in named:
        try:
            network = ip_network(text, strict=False)
        except ValueError:
            continue  # no range, or a pool that Calico ignores too
        if network.version == evidence.version and not network.is_link_local:
            ranges.setdefault(network, name)
    return {
        network: name
        for network, name in ranges.items()
        if not any(other != network and _is_in(network, other) for other in ranges)
    }


def _matching_routes(place: NetworkNamespace, words: Sequence[str]) -> list[Route]:
    """Return the routes that the arguments of ``ip route del`` select."""
    options = dict(reversed([*pairwise(words)]))
    prefixes = {DEFAULT_ROUTES[place.version] if word == "default" else word for word in words[:2]}
    prefixes |= {f"{word}/{32 if place.version == 4 else 128}" for word in words[:2]}
    return [
        each
        for each in _table(place, options.get("table", "main"))
        if each["dst"] in prefixes
        and options.get("via", each["via"]) == each["via"]
        and options.get("dev", each["device"]) == each["device"]
    ]


def _table(place: NetworkNamespace, name: str) -> list[Route]:
    return [each for each in place.state["routes"] if each["table"] == name]


def _prefix(route: Route) -> Network:
    return ip_network(route["dst"])


def _is_in(inner: Network, outer: Network) -> bool:
    return inner.prefixlen >= outer.prefixlen and inner.overlaps(outer)


def _lookup(routes: Sequence[Route], network: Network) -> Route | None:
    """Return the most specific of the routes that cover a whole prefix."""
    covering = (each for each in routes if _is_in(network, _prefix(each)))
    return max(covering, key=lambda each: _prefix(each).prefixlen, default=None)


def _path(route: Route | None) -> tuple[str, str, str] | None:
    return (route["type"], route["via"], route["device"]) if route else None
