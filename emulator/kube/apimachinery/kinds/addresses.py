"""IP addresses and CIDRs in objects (apimachinery/pkg/util/validation/ip.go).

Fields that are older than 1.33 also accept ambiguous forms: leading zeros, which
are read as decimal, and IPv4 addresses mapped into IPv6.  Newer fields want the canonical form.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.net.addr import (
    V6,
    Addr,
    Prefix,
    address_or_none,
    format_ip,
    ip_version,
    is_loopback,
    is_multicast,
    pack_ip,
    unmapped,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_LEADING_ZEROS: Final = r"(?<![0-9a-fA-F])0+(?=[0-9a-fA-F])"
# The length of the prefix that maps IPv4 into IPv6.
_MAPPED_BITS: Final = 96
_LINK_LOCAL: Final = (Prefix.parse("169.254.0.0/16"), Prefix.parse_any("fe80::/10"))
_IPV4_LINK_MULTICAST: Final = Prefix.parse("224.0.0.0/24")


def _parse(text: str) -> Addr | None:
    return address_or_none(re.sub(_LEADING_ZEROS, "", text))


def parse_address(text: Any) -> Addr | None:
    """An address in any form that upstream reads, or None."""
    ip = _parse(str(text or ""))
    return None if ip is None else unmapped(ip)


def parse_network(text: Any) -> Prefix | None:
    """A CIDR in any form that upstream reads, without its host bits, or None."""
    address, _, length = str(text or "").partition("/")
    ip, digits = _parse(address), length.lstrip("0")
    if ip is None or not (length.isascii() and length.isdigit()) or len(digits) > 3:
        return None
    bits = int(digits or 0)
    if bits > (32 if ip_version(ip) == 4 else 128):
        return None
    if unmapped(ip) != ip and bits >= _MAPPED_BITS:
        ip, bits = unmapped(ip), bits - _MAPPED_BITS
    return Prefix.of(ip, bits)


def unambiguous(text: str) -> str:
    """An address or CIDR without leading zeros or a mapping into IPv6; other text is unchanged.

    Upstream stores the text as it is, and each reader takes it to mean this.
    """
    address, slash, length = text.strip().partition("/")
    ip, network = parse_address(address), parse_network(text.strip())
    if ip is None or (slash and network is None):
        return text
    if network is not None:
        if network.version != ip_version(ip):
            return str(network)
        length = str(network.length)
    return text.replace(
        text.strip(), f"{format_ip(ip) if ip_version(ip) == 4 else address}{slash}{length}"
    )


def disambiguate(holder: Object, *keys: str) -> None:
    """Apply ``unambiguous`` in place to fields that have a text or a list of texts."""
    for key in keys:
        if value := holder.get(key):
            is_list = isinstance(value, list)
            holder[key] = [unambiguous(each) for each in value] if is_list else unambiguous(value)


def validate_ip(text: Any, where: str) -> list[FieldError]:
    """An address in any form."""
    return [] if parse_address(text) is not None else [fe.invalid(where, text or "", fe.NOT_AN_IP)]


def validate_cidr(text: Any, where: str) -> list[FieldError]:
    """A CIDR in any form."""
    return [] if parse_network(text) else [fe.invalid(where, text or "", fe.NOT_A_CIDR)]


def canonical_ip(text: str) -> list[str]:
    """What is wrong with an address that must be in canonical form."""
    ip = parse_address(text)
    if ip is None:
        return [fe.NOT_AN_IP]
    canonical = format_ip(ip)
    return [] if canonical == text else [f"must be in canonical form ({quote(canonical)})"]


def canonical_cidr(text: str) -> list[str]:
    """What is wrong with a CIDR that must be in canonical form."""
    network = parse_network(text)
    if network is None:
        return [fe.NOT_A_CIDR]
    if parse_address(text.partition("/")[0]) != network.network:
        return ["must not have bits set beyond the prefix length"]
    return [] if str(network) == text else [f"must be in canonical form ({quote(str(network))})"]


def validate_reachable_ip(text: Any, where: str) -> list[FieldError]:
    """An address of another machine or a pod: none that means something else on every node."""
    ip = parse_address(text)
    if ip is None:
        return [fe.invalid(where, text or "", fe.NOT_AN_IP)]
    link = "link-local multicast range (224.0.0.0/24, ff02::/10)"
    for is_wrong, why in (
        (ip in (0, V6), f"may not be unspecified ({format_ip(ip)})"),
        (is_loopback(ip), "may not be in the loopback range (127.0.0.0/8, ::1/128)"),
        (
            any(ip in each for each in _LINK_LOCAL),
            "may not be in the link-local range (169.254.0.0/16, fe80::/10)",
        ),
        (_is_link_multicast(ip), f"may not be in the {link}"),
    ):
        if is_wrong:
            return [fe.invalid(where, text, why)]
    return []


def _is_link_multicast(ip: Addr) -> bool:
    if ip_version(ip) == 4:
        return ip in _IPV4_LINK_MULTICAST
    return is_multicast(ip) and pack_ip(ip)[1] & 0x0F == 2
