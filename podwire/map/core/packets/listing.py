"""Turns the chunks of a capture into lines for the page, with each packet's layers as text."""

from __future__ import annotations

import base64
import itertools
import math
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.net.wire import pcapng
from podwire.emulator.net.wire.dissection.dissector import Dissector
from podwire.emulator.net.wire.dissection.layer import ICMP_VERSIONS, IP_VERSIONS, OPAQUE
from podwire.emulator.net.wire.messages import field_text
from podwire.map.core.packets import probes
from podwire.map.core.packets.retransmissions import Retransmissions

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from podwire.emulator.host.control.node_messages import CaptureChunk
    from podwire.emulator.net.wire.dissection.layer import Layer
    from podwire.emulator.net.wire.messages import MessageParser
    from podwire.map.core.actions import Json
    from podwire.map.core.packets.neighbors import HostDatagram, Neighbors

# Decoding may run in the API server or in a browser, and nobody reads faster.  The other packets of
# a second are counted as skipped.
MAX_PACKETS_PER_S: Final = 200
MAX_BYTES_PER_S: Final = 512 * 1024
# These are counted separately, so that they leave room for the others.
MAX_ROUTINE_PER_S: Final = 100
# Only a decoded packet is known to be routine.
MAX_DECODED_PER_S: Final = 1000
# Of one packet, which can have thousands of tiny messages.
MAX_LAYERS: Final = 100
# A row of the list has no room for more.
MAX_SUMMARY_CHARS: Final = 200
MAX_MARKS: Final = 3
# Where the frame begins in its block of a pcapng file.
_FRAME_OFFSET: Final = 28
_TUNNELS: Final = ("VXLAN", "sleeve")
_NO_MAC: Final = "00:00:00:00:00:00"


class Listing:
    """The lines of one capture."""

    def __init__(self, neighbors: Neighbors, parsers: Iterable[MessageParser]) -> None:
        self._neighbors = neighbors
        self._dissector = Dissector(parsers)
        self._retransmissions = Retransmissions()
        # From the first chunk.
        self._is_ethernet = True
        self._vxlan_port: int | None = None
        # The frames that the machine has dropped so far.
        self._dropped = 0
        # When the current second began, and what it still allows.
        self._second_at = -math.inf
        self._packets_left = self._routine_left = self._decoded_left = self._bytes_left = 0

    def line_of(self, chunk: CaptureChunk, names: Mapping[str, str]) -> Json | None:
        """Return the line for the next chunk, unless there is nothing to report.

        ``names`` has the owners of addresses.
        """
        blocks = pcapng.parse_blocks(chunk["data"])
        if "listening" in chunk:
            _, interface = blocks
            link_type = int.from_bytes(interface.body[:2], "little")
            self._is_ethernet = link_type == pcapng.LINKTYPE_ETHERNET
            self._vxlan_port = chunk.get("vxlan_port")
            return {"header": base64.b64encode(chunk["data"]).decode()}
        skipped, self._dropped = chunk["dropped"] - self._dropped, chunk["dropped"]
        packets = []
        for block in blocks:
            _, at_ns, frame, outbound = pcapng.parse_packet(block.body)
            if not self._neighbors.is_on_link(frame, outbound=outbound):
                continue
            if packet := self._admit(at_ns / 1e9, frame, outbound):
                ends = {f"{end}_name": names.get(packet[end], "") for end in ("src", "dst")}
                packets.append(packet | ends)
            else:
                skipped += 1
        return {"packets": packets, "skipped": skipped} if packets or skipped else None

    def _admit(self, at: float, frame: bytes, outbound: bool) -> Json | None:
        """Decode a packet, unless the limits of its second are reached."""
        if abs(at - self._second_at) >= 1:  # the host's clock can be set back
            self._second_at = at
            self._packets_left, self._bytes_left = MAX_PACKETS_PER_S, MAX_BYTES_PER_S
            self._routine_left, self._decoded_left = MAX_ROUTINE_PER_S, MAX_DECODED_PER_S
        if not self._packets_left or not self._decoded_left or len(frame) > self._bytes_left:
            return None
        self._decoded_left -= 1
        root = self._dissector.frame(frame) if self._is_ethernet else self._dissector.packet(frame)
        own = list(_own_layers(root)) or [root]
        is_retransmission = self._retransmissions.observe(own, outbound=outbound)
        is_routine = not is_retransmission and probes.is_routine(own)
        if not is_routine:
            self._packets_left -= 1
        elif self._routine_left:
            self._routine_left -= 1
        else:
            return None
        self._bytes_left -= len(frame)
        return {
            "t": at,
            "outbound": outbound,
            **_columns(own),
            "is_routine": is_routine,
            "is_retransmission": is_retransmission,
            **self._contents(root, at, frame, outbound),
        }

    def _contents(self, root: Layer, at: float, frame: bytes, outbound: bool) -> Json:
        found = list(root.walk())
        layers = list(map(_layer, found[:MAX_LAYERS]))
        if omitted := found[MAX_LAYERS:]:
            layers.append(_without_bytes("…", counted(len(omitted), "more layer"), {}))
        if self._vxlan_port is not None:
            datagram = self._neighbors.datagram_of(frame, self._vxlan_port, outbound=outbound)
            if datagram is not None:
                layers.insert(0, _host_layer(datagram))
        return {
            "wireshark_options": [
                pcapng.wireshark_option(layer.fields["dst_port"], "vxlan")
                for layer in found
                if layer.protocol == "UDP" and layer.child("VXLAN")
            ],
            "layers": layers,
            "block": base64.b64encode(pcapng.packet(0, at, frame, outbound=outbound)).decode(),
            "offset": _FRAME_OFFSET,
            "length": len(frame),
        }


def _own_layers(layer: Layer) -> Iterator[Layer]:
    """Yield the decoded layers, without those of a packet that an ICMP error quotes."""
    if layer.protocol != OPAQUE:
        yield layer
    if layer.protocol not in ICMP_VERSIONS:
        for child in layer.children:
            yield from _own_layers(child)


def _columns(layers: Sequence[Layer]) -> Json:
    """Describe the innermost packet, as Wireshark's list does, and name the tunnel around it."""
    src = dst = tunnel = ""
    protocols = []
    for layer in layers:
        protocols.append(layer.protocol)
        if layer.message is not None:
            continue
        if layer.protocol == "ARP":
            src, dst = layer.fields["sender_ip"], layer.fields["target_ip"]
        elif layer.protocol in ("Ethernet", *IP_VERSIONS) and _has_addresses(layer):
            src, dst = layer.fields["src"], layer.fields["dst"]
        if layer.protocol in _TUNNELS:
            tunnel = layer.protocol
        elif layer.protocol in IP_VERSIONS and layer.child(*IP_VERSIONS):
            tunnel = "IP in IP"
            protocols.append(tunnel)
    last = layers[-1]
    summary = "; ".join(each.summary for each in layers if each.message) or last.summary
    if last.protocol in ("TCP", "UDP") and last.payload.data:
        summary += f", {counted(len(last.payload.data), 'byte')}"
    if probes.bfd_state(last):
        protocols.append("BFD")
    return {
        "src": src,
        "dst": dst,
        "protocols": [name for name, _ in itertools.groupby(protocols)],
        "tunnel": tunnel,
        "summary": summary[:MAX_SUMMARY_CHARS],
        "marks": _marks(layers),
    }


def _has_addresses(layer: Layer) -> bool:
    """Return False for the frames of Weave's heartbeats, whose header is empty."""
    return (layer.fields["src"], layer.fields["dst"]) != (_NO_MAC, _NO_MAC)


def _marks(layers: Sequence[Layer]) -> list[str]:
    """Return the distinguishing words that a summary lacks, or has too far from its start."""
    if state := probes.bfd_state(layers[-1]):
        return [state]
    messages = [layer.message for layer in layers if layer.message is not None]
    kinds = list(dict.fromkeys(field_text(message.kind) for message in messages))
    flags = dict.fromkeys(flag for message in messages for flag in probes.flags_of(message))
    return [*flags, *(f"+ {kind}" for kind in kinds[1:])][:MAX_MARKS]


def _layer(layer: Layer) -> Json:
    fields = [*layer.fields.items(), ("error", layer.error)]
    texts = [(field_text(name), _value_text(name, value)) for name, value in fields]
    return {
        "protocol": layer.protocol,
        "summary": layer.summary[:MAX_SUMMARY_CHARS],
        "fields": [(name, text) for name, text in texts if text],
        "offset": layer.offset,
        "length": layer.header_length,
    }


def _value_text(name: str, value: object) -> str:
    if isinstance(value, tuple):
        return "\n".join(map(field_text, value)).rstrip()
    if name == "ethertype" and isinstance(value, int):
        return f"{value:#06x}"
    return field_text(value)


def _host_layer(datagram: HostDatagram) -> Json:
    dst = join_host_port(datagram.dst, datagram.dst_port)
    fields = {
        "src": f"{datagram.src}, the process of {datagram.sender}",
        "dst": f"{dst}, the process of {datagram.receiver}",
        "payload": "the VXLAN header and what follows" if datagram.is_vxlan else "the packet below",
    }
    return _without_bytes("Real UDP", f"{datagram.src} > {dst}", fields)


def _without_bytes(protocol: str, summary: str, fields: dict[str, str]) -> Json:
    """Return a layer that is no part of the captured frame."""
    pairs = list(fields.items())
    return {"protocol": protocol, "summary": summary, "fields": pairs, "offset": 0, "length": 0}
