"""BGP messages with the capabilities and attributes that BIRD and MetalLB send."""

from __future__ import annotations

from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.wire import ethernet, ip, tcp

PEERS = parse_address("172.17.4.1"), parse_address("172.17.4.2")
_GLOBAL, _LINK_LOCAL = "fd17" + "00" * 13 + "01", "fe80" + "00" * 13 + "01"


def sized(text: str, width: int = 1) -> str:
    """Prefix hexadecimal bytes with their length."""
    return len(bytes.fromhex(text)).to_bytes(width).hex() + text


def message(kind: int, text: str = "") -> bytes:
    body = bytes.fromhex(text)
    return b"\xff" * 16 + (19 + len(body)).to_bytes(2) + bytes([kind]) + body


def open_message(*capabilities: str, asn: int = 64512) -> bytes:
    parameters = "02" + sized("".join(capabilities)) if capabilities else ""
    return message(1, f"04 {asn:04x} 00f0 ac110401" + sized(parameters))


def update(*attributes: str, announced: str = "", withdrawn: str = "") -> bytes:
    return message(2, sized(withdrawn, 2) + sized("".join(attributes), 2) + announced)


BLOCK = update("400101 00", "400200", "400304 ac110401", "400504 00000064", announced="1ac0a80040")
PAYLOADS = (
    open_message(asn=23456),
    open_message("0104 00010001", "0200", "4006 8078 00010180", "4104 0000fc00", "4504 00010103"),
    open_message("0104 00020001", "0600", "4002 0078", "4600", "4700", "f002 0102"),
    open_message("0506 000100010002", "4707 00010180000e10", "4903 016100"),
    BLOCK + update() + message(4),
    update("400101 02", announced="00000002 1ac0a80040 00000003 180a0001"),
    update("400101 01", announced="00 080a 20c0a80001"),
    update(withdrawn="1ac0a80040 080a"),
    update(withdrawn="00000002 1ac0a80040"),
    update("400210 0202 0000fc00 fa56ea00 0101 00000007", "800404 00000005", "400600"),
    update("400206 0202 fc00 5ba0", "c01106 0201 fa56ea00", "c00708 0000fc00 0a000001"),
    update("c0080c fc000064 ffffff01 ffffff02", "e02018" + "0000fc00 00000001 00000002" * 2),
    update("800904 0a000001", "800a08 0a000002 0a000003", "c0f002 0102"),
    update("900e" + sized(f"000201 10 {_GLOBAL} 00 40fd00000100000002", 2)),
    update("800e" + sized(f"000201 20 {_GLOBAL} {_LINK_LOCAL} 00 00000002 7a{_GLOBAL[:-2]}40")),
    update("800f" + sized("000201 40fd00000100000002")),
    update("800f03 000201"),
    *(message(3, f"{code:02x}{subcode:02x}") for code in range(1, 9) for subcode in range(13)),
    message(3, "0602" + sized(b"maintenance".hex())),
    message(3, "0601 000101 00000064"),
    message(3, "0202 fc00"),
    message(5, "00010001"),
    message(5, "00020101"),
    message(9, "0102"),
    BLOCK + BLOCK[:30],
    BLOCK + BLOCK[:17],
    BLOCK[30:] + message(4),
    b"hello",
)


def frame(payload: bytes) -> bytes:
    """Return the frame of a segment to BGP's port."""
    segment = tcp.Tcp(40000, 179, 1, 1, tcp.PSH | tcp.ACK, 100, payload).emit(*PEERS)
    packet = ip.build(*PEERS, tcp.PROTO, segment)
    return ethernet.Frame(bytes(6), bytes(6), ethernet.ETHERTYPE_IPV4, packet).emit()
