"""Reads ``ipFamily`` and the fields that take one value per IP family, and derives IPv6 defaults.

A pair is written as in kind and kubeadm: ``10.244.0.0/16,fd00:10:244::/56``.  Families are
identified by their versions, 4 and 6.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip, pack_ip, parse_address
from podwire.emulator.net.topology import Address
from podwire.emulator.spec.fields import IP_PATTERN, PREFIX_PATTERN, TOP, Fields

if TYPE_CHECKING:
    from collections.abc import Callable, Collection


# The values of ``ipFamily``, with the families of pods and Services.
IP_FAMILIES: Final = {"ipv4": (4,), "dual": (4, 6), "ipv6": (6,)}
SERVICE_CIDR: Final = "10.3.0.0/16"
# As in kind.
SERVICE_CIDR6: Final = "fd00:10:96::/112"
NODE_NETWORK6: Final = "fd00:172:17::/64"
_IP6_PATTERN: Final = "[0-9a-fA-F]*:[0-9a-fA-F:.]+"
_ANY_IP: Final = f"({IP_PATTERN}|{_IP6_PATTERN})"
_ANY_PREFIX: Final = f"({PREFIX_PATTERN}|{_IP6_PATTERN}(/[0-9]+)?)"
IPS_PATTERN: Final = f"{_ANY_IP}(, *{_ANY_IP})?"
PREFIXES_PATTERN: Final = f"{_ANY_PREFIX}(, *{_ANY_PREFIX})?"
_RESERVED: Final = {"::/8": "reserved", "fe80::/10": "link-local", "ff00::/8": "multicast"}


def read_families(
    top: Fields, override: str | None
) -> tuple[tuple[int, ...], Prefix, Prefix | None]:
    """Return the families, primary first, and the Service ranges, whose order decides that."""
    known = tuple(IP_FAMILIES)
    name = top.choice("ipFamily", "ipv4", known)
    if override is not None:
        name = Fields({"ipFamily": override}, TOP).choice("ipFamily", name, known)
    given = read_ranges(top, "serviceCIDR", SERVICE_CIDR, IP_FAMILIES[name])
    families = tuple(dict.fromkeys((*given, *IP_FAMILIES[name])))
    cidr6 = given.get(6) or Prefix.parse_any(SERVICE_CIDR6) if 6 in families else None
    return families, given.get(4) or Prefix.parse(SERVICE_CIDR), cidr6


def parse_pair[T](
    text: str, where: str, families: Collection[int], parse: Callable[[str], T]
) -> dict[int, T]:
    """Parse one value, or one of each family; return them by family in the order given."""
    found: dict[int, T] = {}
    for part in text.split(","):
        item = part.strip() if "," in text else part
        version = 6 if ":" in item else 4
        try:
            value = parse(item)
        except UsageError as error:
            raise UsageError(f"{where}: {error}") from None
        if version in found:
            raise UsageError(f"{where}: {text!r} has two IPv{version} values; give one per family")
        if version not in families:
            raise UsageError(
                f"{where}: {item} is IPv{version}, which the cluster does not have; remove it, or "
                "set ipFamily (--ip-family) to dual"
            )
        found[version] = value
    return found


def parse_range(text: str) -> Prefix:
    """Parse a prefix of either family that unicast addresses can be assigned from."""
    prefix = Prefix.parse_any(text)
    for reserved, kind in _RESERVED.items() if prefix.version == 6 else ():
        if prefix.overlaps(Prefix.parse_any(reserved)):
            raise UsageError(f"{prefix} overlaps the {kind} range {reserved}; use one in fd00::/8")
    return prefix


def read_ranges(
    fields: Fields, name: str, default: str, families: Collection[int]
) -> dict[int, Prefix]:
    """Return the prefixes that a field gives; ``default`` is only declared for the schema."""
    fields.declare(name, pattern=PREFIXES_PATTERN)
    text = fields.text(name, default)
    return parse_pair(text, fields.path(name), families, parse_range) if name in fields else {}


def read_ips(fields: Fields, name: str, default: int, families: Collection[int]) -> dict[int, int]:
    """Return the addresses of a field; the IPv4 address is ``default`` unless it is given."""
    fields.declare(name, pattern=IPS_PATTERN)
    text = fields.text(name, format_ip(default))
    return {4: default} | parse_pair(text, fields.path(name), families, parse_address)


def read_interfaces(
    fields: Fields, name: str, default: Address, families: Collection[int]
) -> dict[int, Address]:
    """Like ``read_ips``, with prefix lengths; the length of an address without one is 0."""
    fields.declare(name, pattern=PREFIXES_PATTERN)
    text = fields.text(name, format_ip(default.ip))
    return {4: default} | parse_pair(text, fields.path(name), families, _parse_interface)


def _parse_interface(text: str) -> Address:
    address, slash, length = text.partition("/")
    ip = parse_address(address)
    longest = Prefix.single(ip).length - 2
    is_number = length.isascii() and length.isdigit() and len(length) < 9
    if slash and not (is_number and 1 <= int(length) <= longest):
        raise UsageError(f"/{length} is not a prefix length from /1 to /{longest}")
    return Address(ip, int(length or 0))


def in_order[T](families: Collection[int], ipv4: T | None, ipv6: T | None) -> tuple[T, ...]:
    """Return the values of ``families``, in that order, without those that are unset."""
    return tuple(value for version in families if (value := ipv4 if version == 4 else ipv6))


def as_groups(octets: bytes) -> int:
    """Return the groups of an IPv6 address that read like these decimal octets."""
    return int("".join(f"{octet:04}" for octet in octets), 16)


def derived_address(ip: int, network: Prefix, network6: Prefix) -> int:
    """Return the default IPv6 address of the machine that has ``ip`` in the IPv4 ``network``.

    It repeats the last octets, at least two: 172.17.4.201 becomes fd00:172:17::4:201.  If
    ``network6`` is too small for that, the address has the same offset in both networks.
    """
    octets = pack_ip(ip)[min(2, network.length // 8) :]
    offset = as_groups(octets)
    if 16 * len(octets) > 128 - network6.length:
        offset = ip % network.size
    if offset >= network6.size:
        raise UsageError(
            f"nodeNetwork.cidr: {network6} has no address for the machine at {format_ip(ip)}; use "
            "a shorter prefix"
        )
    return network6.network + offset


class NodeSegment(NamedTuple):
    """The cluster file's ``nodeNetwork``; machines have IPv4 also in an IPv6 cluster."""

    cidr: Prefix
    gateway: int
    cidr6: Prefix | None = None
    gateway6: int = 0

    @classmethod
    def read(cls, fields: Fields, default: str, *, has_ipv6: bool) -> NodeSegment:
        families = (4, 6) if has_ipv6 else (4,)
        ranges = read_ranges(fields, "cidr", default, families)
        cidr = ranges.get(4) or Prefix.parse(default)
        gateways = read_ips(fields, "gateway", cidr.network + 1, families)
        fields.refuse_unknown()
        if not has_ipv6:
            return cls(cidr, gateways[4])
        cidr6 = ranges.get(6) or Prefix.parse_any(NODE_NETWORK6)
        gateway6 = gateways.get(6) or derived_address(gateways[4], cidr, cidr6)
        if gateway6 not in cidr6 or gateway6 == cidr6.network:
            raise UsageError(
                f"{fields.path('gateway')}: {format_ip(gateway6)} is not a host address in {cidr6}"
            )
        return cls(cidr, gateways[4], cidr6, gateway6)

    @property
    def families(self) -> tuple[int, ...]:
        """The families of machines."""
        return (4,) if self.cidr6 is None else (4, 6)

    def address6(self, ip: int) -> int:
        """Return the default IPv6 address of the machine at ``ip``; 0 without IPv6."""
        return 0 if self.cidr6 is None else derived_address(ip, self.cidr, self.cidr6)
