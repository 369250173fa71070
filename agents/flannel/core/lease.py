"""The keys and values of leases in etcd; pure.

Key ``<prefix>/subnets/10.2.59.0-24`` (dual stack: ``10.12.13.0-24&fd00:12:13::-56``), value JSON in
the field order of Go's struct without spaces.  All versions can be read; the era decides which
one is written (flannel, pkg/subnet/subnet.go and pkg/backend/vxlan).
"""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.eras import MODERN
from podwire.emulator.base.errors import UsageError, WireError
from podwire.emulator.base.sharing import shared
from podwire.emulator.net.addr import (
    Prefix,
    address_or_none,
    format_ip,
    format_mac,
    parse_ip,
    parse_mac,
)

if TYPE_CHECKING:
    from podwire.emulator.base.eras import FlannelBehavior

_KEY: Final = re.compile(r"(\d+\.\d+\.\d+\.\d+)-(\d+)(?:&([a-f\d:]+)-(\d+))?")
# Fast paths for the values that flannel itself writes.  Each node parses the lease of every other
# node, and the JSON parser takes five times as long.
_USUAL_DATA: Final = re.compile(
    r'\{"VNI":([1-9][0-9]{0,7}),"VtepMAC":"((?:[0-9a-f]{2}:){5}[0-9a-f]{2})"\}'
)
_USUAL_VALUE: Final = re.compile(
    rb'\{"PublicIP":"([0-9.]{7,15})","PublicIPv6":null,"BackendType":"vxlan","BackendData":(%b)\}'
    % _USUAL_DATA.pattern.encode()
)
# Far more than the data of any backend; longer values are not leases.
MAX_VALUE_BYTES: Final = 16 * 1024


class LeaseKey(NamedTuple):
    """The last element of a lease's key; ``ipv6`` is None for an IPv4 node."""

    subnet: Prefix
    ipv6: Prefix | None = None

    def of_family(self, version: int) -> Prefix | None:
        """Return the subnet of an IP version."""
        return self.subnet if version == 4 else self.ipv6


class VxlanData(NamedTuple):
    """BackendData of a vxlan lease; ``vni`` is 0 in values of flannel before 0.14."""

    vni: int
    vtep_mac: bytes


class LeaseAttrs(NamedTuple):
    """The value of a lease; ``backend_data`` is compact JSON text, "" if absent."""

    public_ip: int
    backend_type: str = ""
    backend_data: str = ""
    public_ip6: int = 0
    backend_data6: str = ""


class Lease(NamedTuple):
    """The lease of a subnet for a node.

    ``expires_at`` is in seconds of the agent's clock, None for a reservation (a key without an
    etcd lease, which never expires).
    """

    subnet: Prefix
    attrs: LeaseAttrs
    etcd_lease: int = 0
    mod_revision: int = 0
    expires_at: float | None = None
    ipv6: Prefix | None = None

    @property
    def key(self) -> LeaseKey:
        """The leased subnets, which form the lease's key in etcd."""
        return LeaseKey(self.subnet, self.ipv6)

    def of_family(self, version: int) -> Lease | None:
        """Return a lease whose ``subnet``, ``public_ip`` and ``backend_data`` are of an IP version.

        Returns None if this lease has no subnet or no address of that version.
        """
        if version == 4:
            return self
        attrs = self.attrs
        if self.ipv6 is None or not attrs.public_ip6:
            return None
        own = LeaseAttrs(attrs.public_ip6, attrs.backend_type, attrs.backend_data6)
        return self._replace(subnet=self.ipv6, attrs=own, ipv6=None)

    @property
    def is_reservation(self) -> bool:
        """True if it never expires."""
        return self.etcd_lease == 0


def format_key(subnet: Prefix, ipv6: Prefix | None = None) -> str:
    """Return ``10.2.59.0-24`` or ``10.2.59.0-24&fd00::-64``."""
    text = f"{format_ip(subnet.network)}-{subnet.length}"
    return f"{text}&{format_key(ipv6)}" if ipv6 else text


@shared
def parse_key(text: str) -> LeaseKey | None:
    """Parse the last element of a key; None for keys that flannel ignores."""
    match = _KEY.fullmatch(text)
    if match is None:
        return None
    address, length, address6, length6 = match.groups()
    try:
        if not length.isascii() or int(length) > 32:
            return None
        subnet = Prefix.of(parse_ip(address), int(length))
        ipv6 = None
        if address6 is not None:
            ipv6 = Prefix.parse_any(f"{address6}/{length6}", strict=False)
            if ipv6.version != 6:
                return None
    except UsageError, ValueError:
        return None
    return LeaseKey(subnet, ipv6)


def format_value(attrs: LeaseAttrs, behavior: FlannelBehavior = MODERN.flannel) -> bytes:
    """Return the value's exact bytes."""
    parts = [f'"PublicIP":"{format_ip(attrs.public_ip)}"']
    if attrs.public_ip6:
        parts.append(f'"PublicIPv6":"{format_ip(attrs.public_ip6)}"')
    elif behavior.has_extended_leases:
        parts.append('"PublicIPv6":null')
    if attrs.backend_type:
        parts.append(f'"BackendType":"{attrs.backend_type}"')
    if attrs.backend_data:
        parts.append(f'"BackendData":{attrs.backend_data}')
    if attrs.backend_data6:
        parts.append(f'"BackendV6Data":{attrs.backend_data6}')
    return ("{" + ",".join(parts) + "}").encode()


def format_vxlan_data(vni: int, mac: bytes, behavior: FlannelBehavior = MODERN.flannel) -> str:
    """Return BackendData of a vxlan lease."""
    text = f'"VtepMAC":"{format_mac(mac)}"'
    return f'{{"VNI":{vni},{text}}}' if behavior.has_extended_leases else f"{{{text}}}"


def parse_value(data: bytes) -> LeaseAttrs:
    """Parse a lease's value of any version; raises WireError."""
    if usual := _USUAL_VALUE.fullmatch(data):
        return LeaseAttrs(_public_ip(usual[1].decode()), "vxlan", usual[2].decode())
    fields = _object(data, "lease value")
    public_ip = fields.get("publicip")
    if not isinstance(public_ip, str):
        raise WireError("lease value has no PublicIP")
    address = _public_ip(public_ip)
    kind = fields.get("backendtype") or ""
    if not isinstance(kind, str):
        raise WireError("BackendType of a lease is not a string")
    text, text6 = (
        "" if fields.get(name) is None else json.dumps(fields[name], separators=(",", ":"))
        for name in ("backenddata", "backendv6data")
    )
    return LeaseAttrs(address, kind, text, _public_ip6(fields.get("publicipv6")), text6)


def _public_ip6(value: object) -> int:
    if value is None:
        return 0
    ip = address_or_none(value) if isinstance(value, str) and ":" in value else None
    if ip is None:
        raise WireError(f"PublicIPv6 of a lease: {value!r:.60} is not an IPv6 address")
    return ip


def _public_ip(text: str) -> int:
    try:
        return parse_ip(text)
    except UsageError as error:
        raise WireError(f"PublicIP of a lease: {error}") from None


@shared
def parse_vxlan_data(text: str) -> VxlanData:
    """Read BackendData of a vxlan lease; raises WireError."""
    if usual := _USUAL_DATA.fullmatch(text):
        return VxlanData(int(usual[1]), bytes.fromhex(usual[2].replace(":", "")))
    fields = _object(text.encode(), "BackendData of a vxlan lease")
    mac, vni = fields.get("vtepmac"), fields.get("vni", 0)
    if not isinstance(mac, str) or not isinstance(vni, int):
        raise WireError("BackendData of a vxlan lease has no VtepMAC")
    try:
        return VxlanData(vni, parse_mac(mac))
    except UsageError as error:
        raise WireError(f"VtepMAC of a lease: {error}") from None


def _object(data: bytes, what: str) -> dict[str, Any]:
    if len(data) > MAX_VALUE_BYTES:
        raise WireError(f"{what} has {len(data)} bytes (at most {MAX_VALUE_BYTES})")
    try:
        document = json.loads(data)
    except ValueError as error:
        raise WireError(f"{what} is not JSON: {error}") from None
    except RecursionError:
        raise WireError(f"{what} is nested too deeply") from None
    if not isinstance(document, dict):
        raise WireError(f"{what} is not a JSON object")
    return {key.lower(): value for key, value in document.items()}
