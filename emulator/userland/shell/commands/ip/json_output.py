"""The objects that ``ip -json`` prints, with iproute2's keys in its order."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import IP_MAX, V6, format_ip, format_mac
from podwire.emulator.net.stack.ip.fib import RouteType
from podwire.emulator.net.stack.ip.rules import FULL_MASK, c_hex
from podwire.emulator.net.stack.show.link import address_flags, flags_of
from podwire.emulator.net.stack.show.route import (
    cache_flags,
    destination_text,
    ipv6_get_details,
    route_fields,
    route_get_fields,
    via_text,
)

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from podwire.emulator.net.stack.ip.fib import NextHop, Route
    from podwire.emulator.net.stack.ip.rules import Rule
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.records import AddrInfo, LinkInfo, NeighInfo

Json = dict[str, object]
_ROUTE_KEYS: Final = {"via": "gateway", "proto": "protocol", "src": "prefsrc"}
_FOREVER: Final = 0xFFFFFFFF


def route(each: Route, hidden: Collection[str], details: bool) -> Json:
    """A route of a table."""
    item: Json = {"type": each.type} if details or each.type is not RouteType.UNICAST else {}
    item["dst"] = destination_text(each)
    item |= _renamed(route_fields(each, hidden, details))
    item["flags"] = [flag for flag in ("onlink", "linkdown") if getattr(each, flag)]
    if each.mtu:
        item["metrics"] = [{"mtu": each.mtu}]
    if each.dst.version == 6:
        item["pref"] = "medium"
    if each.nexthops:
        item["nexthops"] = [_nexthop(hop, each) for hop in each.nexthops]
    return item


def _renamed(fields: Mapping[str, str | int]) -> Json:
    """Give the fields of a route their JSON keys; a gateway of another family is an object."""
    item: Json = {}
    for key, value in fields.items():
        family, _, host = str(value).partition(" ")
        if key == "via" and host:
            item[key] = {"family": family, "host": host}
        else:
            item[_ROUTE_KEYS.get(key, key)] = value
    return item


def _nexthop(hop: NextHop, of: Route) -> Json:
    item = _renamed({} if hop.gateway is None else {"via": via_text(hop.gateway, of)})
    flags = [flag for flag in ("dead", "onlink", "linkdown") if getattr(hop, flag)]
    return item | {"dev": hop.dev, "weight": hop.weight, "flags": flags}


def route_get(ns: NetNs, found: Route, dst: int, src: int | None, iif: str, mark: int) -> Json:
    """The result of ``ip route get``."""
    item: Json = {} if found.type is RouteType.UNICAST else {"type": found.type}
    item["dst"] = format_ip(dst)
    item |= _renamed(route_get_fields(ns, found, dst, src, mark, iif))
    item["flags"] = []
    if dst > IP_MAX:
        for key, value in ipv6_get_details(ns, found, dst, iif).items():
            item |= {"metrics": [{key: value}]} if key == "mtu" else {key: value}
        return item
    if not iif:
        item["uid"] = 0
    item["cache"] = cache_flags(ns, found, dst)
    if mtu := ns.path_mtu(dst) or found.mtu:
        item["metrics"] = [{"mtu": mtu}]
    return item | {"iif": iif} if iif else item


def rule(each: Rule, detached: Collection[str]) -> Json:
    """A routing rule."""
    item: Json = {"priority": each.pref}
    if each.invert:
        item["not"] = None
    item["src"] = "all"
    for key, prefix in (("src", each.src), ("dst", each.dst)):
        if prefix.length:
            item[key] = format_ip(prefix.network)
        if 0 < prefix.length < prefix.width:
            item[f"{key}len"] = prefix.length
    if each.mark or each.mask:
        item["fwmark"] = c_hex(each.mark)
        if each.mask != FULL_MASK:
            item["fwmask"] = c_hex(each.mask)
    for key, dev in (("iif", each.iif), ("oif", each.oif)):
        if dev:
            item[key] = dev
        if dev in detached:
            item[f"{key}_detached"] = None
    if each.table:
        item["table"] = each.table
    if each.suppress_prefixlength >= 0:
        item["suppress_prefixlen"] = each.suppress_prefixlength
    if each.action in ("goto", "nop"):
        item[each.action] = each.goto or None
    elif each.action != "lookup":
        item["action"] = each.action
    return item


def link(
    each: LinkInfo, *, mode: bool, statistics: bool, details: bool, hardware: bool = True
) -> Json:
    """A device; ``mode`` is for ``ip link``, and ``ip -4 address`` has no ``hardware``."""
    item: Json = {"ifindex": each.index}
    if each.link_netnsid >= 0:
        item["link_index"] = each.link_index
    elif each.link_name or each.kind == "ipip":
        item["link"] = each.link_name or None
    item |= {"ifname": each.name, "flags": flags_of(each), "mtu": each.mtu}
    if each.qdisc:
        item["qdisc"] = each.qdisc
    if each.master:
        item["master"] = each.master
    item["operstate"] = each.operstate
    if mode:
        item["linkmode"] = "DEFAULT"
    if each.qdisc:
        item["group"] = "default"
    if each.txqlen:
        item["txqlen"] = each.txqlen
    if hardware:
        item |= _hardware(each)
    if each.link_netnsid >= 0 and each.qdisc:
        item["link_netnsid"] = each.link_netnsid
    if details:
        item["promiscuity"] = each.promiscuity
        if each.kind not in ("lo", "underlay"):
            item["linkinfo"] = _link_info(each)
    if statistics:
        # No emulated device has errors of the physical layer.
        rx = {
            "bytes": each.rx_bytes,
            "packets": each.rx_packets,
            "errors": 0,
            "dropped": each.rx_dropped,
        }
        tx = {
            "bytes": each.tx_bytes,
            "packets": each.tx_packets,
            "errors": 0,
            "dropped": each.tx_dropped,
        }
        item["stats64"] = {"rx": rx, "tx": tx}
    return item


def _link_info(each: LinkInfo) -> Json:
    info: Json = {"info_kind": "tun" if each.kind == "tap" else each.kind}
    data: Json = {"id": each.vni} if each.kind == "vxlan" else {}
    for key, ip in (("remote", each.remote), ("local", each.local)):
        if ip not in (0, V6):
            data[f"{key}6" if ip > IP_MAX else key] = format_ip(ip)
    if each.kind == "vxlan":
        if each.dev:
            data["link"] = each.dev
        data["port_range"] = {"low": each.srcport[0], "high": each.srcport[1]}
        data |= {
            "port": each.port,
            "learning": each.learning,
            "ttl": each.ttl,
            "ageing": each.ageing_s,
            "udp_csum": each.udp_checksum,
        }
    if data:
        info["info_data"] = data
    if each.master:
        info |= {"info_slave_kind": "bridge", "info_slave_data": {"hairpin": each.hairpin}}
    return info


def _hardware(each: LinkInfo) -> Json:
    if each.kind == "ipip":
        values = ("ipip", format_ip(each.local), format_ip(each.remote))
    elif each.kind == "lo":
        values = ("loopback", format_mac(each.mac), format_mac(each.mac))
    else:
        values = ("ether", format_mac(each.mac), "ff:ff:ff:ff:ff:ff")
    return dict(zip(("link_type", "address", "broadcast"), values, strict=True))


def brief(item: Json) -> Json:
    """What ``-brief`` keeps of a device."""
    keys = ("link", "ifname", "operstate")
    if "addr_info" not in item:
        return {key: item[key] for key in (*keys, "address", "flags") if key in item}
    addrs = item["addr_info"]
    assert isinstance(addrs, list)
    short = [{key: each[key] for key in ("local", "prefixlen")} for each in addrs]
    return {key: item[key] for key in keys if key in item} | {"addr_info": short}


def address(each: AddrInfo) -> Json:
    """An element of ``addr_info``."""
    family = "inet6" if each.ip > IP_MAX else "inet"
    item: Json = {"family": family, "local": format_ip(each.ip), "prefixlen": each.length}
    if each.broadcast is not None:
        item["broadcast"] = format_ip(each.broadcast)
    item["scope"] = each.scope
    item |= dict.fromkeys(address_flags(each), True)
    if family == "inet":
        item["label"] = each.dev
    return item | {"valid_life_time": _FOREVER, "preferred_life_time": _FOREVER}


def neighbour(each: NeighInfo, *, hide_dev: bool) -> Json:
    """A neighbour entry."""
    item: Json = {"dst": format_ip(each.ip)}
    if not hide_dev:
        item["dev"] = each.dev
    if each.mac is not None:
        item["lladdr"] = format_mac(each.mac)
    if each.router:
        item["router"] = None
    return item | {"state": [each.state]}
