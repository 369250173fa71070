"""Compares the dissector with real tshark, in the names and notation of Wireshark's fields."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections import defaultdict
from typing import TYPE_CHECKING

import pytest

from podwire.agents.message_parsers import cluster_parsers
from podwire.emulator.net.wire import pcapng
from podwire.emulator.net.wire.dissection.dissector import Dissector

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.net.wire.dissection.layer import Layer

needs_tshark = pytest.mark.skipif(shutil.which("tshark") is None, reason="tshark is not installed")

# Like the dissector, tshark is to decode each packet by itself.
_PREFERENCES = (
    "ip.defragment",
    "ipv6.defragment",
    "tcp.desegment_tcp_streams",
    "tcp.analyze_sequence_numbers",
)
_ATTRIBUTE = "bgp.update.path_attribute"
# Our fields that have the same values as one of Wireshark's.
_SAME = {
    "Ethernet": {"src": "eth.src", "dst": "eth.dst"},
    "ARP": {
        "operation": "arp.opcode",
        "sender_mac": "arp.src.hw_mac",
        "sender_ip": "arp.src.proto_ipv4",
        "target_mac": "arp.dst.hw_mac",
        "target_ip": "arp.dst.proto_ipv4",
    },
    "IPv4": {
        "src": "ip.src",
        "dst": "ip.dst",
        "protocol": "ip.proto",
        "ttl": "ip.ttl",
        "tos": "ip.dsfield",
        "length": "ip.len",
        "id": "ip.id",
        "dont_fragment": "ip.flags.df",
        "more_fragments": "ip.flags.mf",
    },
    "IPv6": {
        "src": "ipv6.src",
        "dst": "ipv6.dst",
        "ttl": "ipv6.hlim",
        "tos": "ipv6.tclass",
        "flow_label": "ipv6.flow",
    },
    "ICMP": {
        "type": "icmp.type",
        "code": "icmp.code",
        "id": "icmp.ident",
        "seq": "icmp.seq",
        "mtu": "icmp.mtu",
    },
    "ICMPv6": {
        "type": "icmpv6.type",
        "code": "icmpv6.code",
        "id": "icmpv6.echo.identifier",
        "seq": "icmpv6.echo.sequence_number",
        "mtu": "icmpv6.mtu",
        "pointer": "icmpv6.pointer",
    },
    "UDP": {"src_port": "udp.srcport", "dst_port": "udp.dstport", "length": "udp.length"},
    "TCP": {
        "src_port": "tcp.srcport",
        "dst_port": "tcp.dstport",
        "seq": "tcp.seq_raw",
        "ack": "tcp.ack_raw",
        "window": "tcp.window_size_value",
    },
    "VXLAN": {"vni": "vxlan.vni"},
    "DNS": {"id": "dns.id", "udp_size": "dns.rr.udp_payload_size"},
    "BGP": {
        "asn": "bgp.cap.4as",
        "hold_time": "bgp.open.holdtime",
        "router_id": "bgp.open.identifier",
        "code": "bgp.notify.major_error",
        "subcode": "bgp.notify.minor_error_cease",
        "subtype": "bgp.route_refresh.subtype",
        "as_path": f"{_ATTRIBUTE}.as_path_segment.as4",
        "local_pref": f"{_ATTRIBUTE}.local_pref",
        "med": f"{_ATTRIBUTE}.multi_exit_disc",
        "originator_id": f"{_ATTRIBUTE}.originator_id",
        "cluster_list": "bgp.path_attribute.cluster_id",
    },
}
_TCP_OPTIONS = {
    "tcp.options.mss_val": r"mss (\d+)",
    "tcp.options.wscale.shift": r"wscale (\d+)",
    "tcp.options.timestamp.tsval": r"TS val (\d+)",
    "tcp.options.timestamp.tsecr": r"ecr (\d+)",
    "tcp.options.sack_le": r"{(\d+):",
    "tcp.options.sack_re": r":(\d+)}",
}
# Wireshark's fields for IPv4 and for IPv6.
_PREFIXES = {
    "withdrawn": ("bgp.withdrawn_prefix", "bgp.mp_unreach_nlri_ipv6_prefix"),
    "announced": ("bgp.nlri_prefix", "bgp.mp_reach_nlri_ipv6_prefix"),
}
_NEXT_HOPS = (f"{_ATTRIBUTE}.next_hop", f"{_ATTRIBUTE}.mp_reach_nlri.next_hop.ipv6")
_COMMUNITIES = {
    2: (f"{_ATTRIBUTE}.community_as", f"{_ATTRIBUTE}.community_value"),
    3: tuple(f"bgp.large_communities.{part}" for part in ("ga", "ldp1", "ldp2")),
}
_BGP_TYPES = {"OPEN": 1, "UPDATE": 2, "NOTIFICATION": 3, "KEEPALIVE": 4, "ROUTE-REFRESH": 5}
_AFIS = {"IPv4": 1, "IPv6": 2}
_ORIGINS = {"IGP": 0, "EGP": 1, "Incomplete": 2}
_IPV6_FRAGMENT = 44

FIELDS = frozenset().union(
    *(names.values() for names in _SAME.values()),
    *_PREFIXES.values(),
    *_COMMUNITIES.values(),
    _TCP_OPTIONS,
    _NEXT_HOPS,
    ("eth.type", "ip.hdr_len", "ip.frag_offset", "tcp.flags", "tcp.hdr_len"),
    ("ipv6.plen", "ipv6.nxt", "ipv6.fraghdr.nxt", "ipv6.fraghdr.offset", "ipv6.fraghdr.more"),
    ("dns.flags.response", "dns.flags.rcode", "dns.qry.name", "dns.a", "dns.resp.ttl"),
    ("bgp.type", "bgp.prefix_length", "bgp.cap.mp.afi", "bgp.route_refresh.afi"),
    (f"{_ATTRIBUTE}.origin",),
)


def compare(capture: bytes, *options: str) -> set[str]:
    """Assert that both decode a pcapng file of frames alike; return the fields that it has."""
    dissector, seen = Dissector(cluster_parsers(None)), set()
    frames = [
        pcapng.parse_packet(block.body).data
        for block in pcapng.parse_blocks(capture)
        if block.type == pcapng.ENHANCED_PACKET
    ]
    for frame, theirs in zip(frames, _run_tshark(capture, options), strict=True):
        ours = defaultdict(list)
        for name, value in _fields(dissector.frame(frame)):
            for each in value if isinstance(value, tuple) else (value,):
                if each is not None:
                    ours[name].append(_normalized(str(each)))
        differences = {
            name: (ours.get(name), theirs.get(name))
            for name in ours.keys() | theirs.keys()
            if ours.get(name) != theirs.get(name)
        }
        assert not differences, f"(ours, tshark's): {differences} in {frame.hex()}"
        seen |= theirs.keys()
    return seen


def _run_tshark(capture: bytes, options: tuple[str, ...]) -> Iterator[dict[str, list[object]]]:
    command = ["tshark", "-n", "-r", "-", "-T", "json", *options]
    command += (f"-o{name}:FALSE" for name in _PREFERENCES)
    # Its guess is wrong for some paths, such as 68671 66067 66997.
    command.append("-obgp.asn_len:4 octet")
    command += (f"-e{name}" for name in FIELDS)
    result = subprocess.run(command, input=capture, capture_output=True, timeout=60, check=False)
    assert result.returncode == 0, result.stderr.decode()
    for packet in json.loads(result.stdout):
        fields = packet["_source"]["layers"]
        yield {name: list(map(_normalized, values)) for name, values in fields.items()}


def _normalized(text: str) -> object:
    try:
        return int(text, 0)
    except ValueError:
        return {"True": 1, "False": 0}.get(text, text)


def _fields(layer: Layer) -> Iterator[tuple[str, object]]:
    """Yield Wireshark's fields of a layer and all that it carries; a tuple is a repeated field."""
    if layer.protocol == "sleeve":  # which Wireshark does not know
        return
    for ours, theirs in _SAME.get(layer.protocol, {}).items():
        yield theirs, layer.fields.get(ours)
    yield from _converted_fields(layer)
    for child in layer.children:
        yield from _fields(child)


def _converted_fields(layer: Layer) -> Iterator[tuple[str, object]]:
    fields = layer.fields
    match layer.protocol:
        case "Ethernet":
            yield "eth.type", fields["ethertype"]
        case "IPv4":
            yield "ip.hdr_len", layer.header_length
            yield "ip.frag_offset", fields["fragment_offset"] // 8
        case "IPv6":
            is_fragment = fields["more_fragments"] or fields["fragment_offset"]
            yield "ipv6.plen", fields["length"] - 40
            yield "ipv6.nxt", _IPV6_FRAGMENT if is_fragment else fields["protocol"]
            if is_fragment:
                yield "ipv6.fraghdr.nxt", fields["protocol"]
                yield "ipv6.fraghdr.offset", fields["fragment_offset"] // 8
                yield "ipv6.fraghdr.more", fields["more_fragments"]
        case "TCP":
            bits = [bit for bit, letter in enumerate("FSRP.UEW") if letter in fields["flags"]]
            yield "tcp.flags", sum(1 << bit for bit in bits)
            yield "tcp.hdr_len", layer.header_length
            for name, pattern in _TCP_OPTIONS.items():
                yield name, tuple(re.findall(pattern, ",".join(fields["options"])))
        case "DNS":
            records = (*fields["answers"], *fields["authority"], *fields["additional"])
            yield "dns.flags.response", "QR" in fields["flags"]
            yield "dns.flags.rcode", fields["rcode"] if "QR" in fields["flags"] else None
            yield "dns.qry.name", tuple(each.split()[1].rstrip(".") for each in fields["questions"])
            yield "dns.a", tuple(each.value for each in records if each.type == "A")
            yield "dns.resp.ttl", tuple(each.ttl for each in records)
        case "BGP":
            yield from _bgp_fields(layer)


def _bgp_fields(layer: Layer) -> Iterator[tuple[str, object]]:
    fields = layer.fields
    yield "bgp.type", _BGP_TYPES[layer.message.kind]
    yield "bgp.cap.mp.afi", tuple(_AFIS[each] for each in fields.get("families", ()))
    yield "bgp.route_refresh.afi", _AFIS.get(fields.get("family"))
    yield f"{_ATTRIBUTE}.origin", _ORIGINS.get(fields.get("origin"))
    if next_hop := fields.get("next_hop"):
        yield _NEXT_HOPS[":" in next_hop], next_hop
    for ours, theirs in _PREFIXES.items():
        for prefix in fields.get(ours, ()):
            address, length = prefix.split("/")
            yield theirs[":" in address], address
            yield "bgp.prefix_length", length
    for community in fields.get("communities", ()):
        parts = community.split(":")
        yield from zip(_COMMUNITIES[len(parts)], parts, strict=True)
