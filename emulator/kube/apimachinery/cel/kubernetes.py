"""The functions that Kubernetes adds (k8s.io/apiserver/pkg/cel/library)."""

from __future__ import annotations

import functools
import ipaddress
import itertools
from dataclasses import dataclass
from itertools import islice
from typing import TYPE_CHECKING, Any, ClassVar, Final
from urllib.parse import parse_qs, urlsplit

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery import names, quantity
from podwire.emulator.kube.apimachinery.cel.standard import with_regexp
from podwire.emulator.kube.apimachinery.cel.types import Overload, signature
from podwire.emulator.kube.apimachinery.cel.values import (
    CelError,
    Duration,
    Optional,
    Quantity,
    Url,
    equal,
    is_int64,
)
from podwire.emulator.kube.apimachinery.schema.formats import FORMATS

if TYPE_CHECKING:
    from collections.abc import Callable

_Address = ipaddress.IPv4Address | ipaddress.IPv6Address
_Network = ipaddress.IPv4Network | ipaddress.IPv6Network


@dataclass(frozen=True, slots=True)
class Ip:
    """An address."""

    address: _Address
    cel_type: ClassVar[str] = "net.IP"

    def __str__(self) -> str:
        return str(self.address)


@dataclass(frozen=True, slots=True)
class Cidr:
    """An address with the length of its network."""

    address: _Address
    network: _Network
    cel_type: ClassVar[str] = "net.CIDR"

    def __str__(self) -> str:
        return f"{self.address}/{self.network.prefixlen}"


@dataclass(frozen=True, slots=True)
class Format:
    """A named check of texts."""

    name: str
    check: Callable[[str], list[str]]
    cel_type: ClassVar[str] = "kubernetes.NamedFormat"


def _is(make: Callable[[str], Any]) -> Callable[[str], bool]:
    def run(text: str) -> bool:
        try:
            make(text)
        except CelError:
            return False
        return True

    return run


def _quantity(text: str) -> Quantity:
    try:
        return Quantity(quantity.parse(text))
    except UsageError:
        raise CelError(
            "quantities must match the regular expression "
            "'^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
        ) from None


def _whole(value: Quantity) -> int:
    if value.denominator != 1 or not is_int64(int(value)):
        raise CelError("cannot convert value to integer")
    return int(value)


def _url(text: str) -> Url:
    """An absolute URL or path, as Go's url.ParseRequestURI takes them."""
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError as error:
        raise CelError(
            f'URL parse error during conversion from string: parse "{text}": {error}'
        ) from None
    if not (parts.scheme or text.startswith("/")) or " " in text or port == 0:
        text = f'parse "{text}": invalid URI for request'
        raise CelError(f"URL parse error during conversion from string: {text}")
    return Url(parts.scheme, parts.netloc.rpartition("@")[2], parts.path, parts.query)


def _hostname(url: Url) -> str:
    host = url.host
    return host[1 : host.index("]")] if host[:1] == "[" else host.partition(":")[0]


def _port(url: Url) -> str:
    return url.host.rpartition("]")[2].partition(":")[2]


def _address(text: str) -> _Address:
    try:
        found = ipaddress.ip_address(text)
    except ValueError:
        text = f"IP Address {text!r} parse error during conversion from string"
        raise CelError(text.replace("'", '"')) from None
    if isinstance(found, ipaddress.IPv6Address) and (found.ipv4_mapped or "%" in text):
        raise CelError(f'IPv4-mapped IPv6 address or zone "{text}" is not allowed')
    return found


def _cidr(text: str) -> Cidr:
    address, _, length = text.partition("/")
    try:
        if not length.isdigit():
            raise ValueError(text)
        return Cidr(_address(address), ipaddress.ip_network(text, strict=False))
    except ValueError:
        text = f'network address parse error during conversion from string: "{text}"'
        raise CelError(text) from None


def _contains(cidr: Cidr, other: Any) -> bool:
    if isinstance(other, str):
        other = _cidr(other) if "/" in other else Ip(_address(other))
    if other.address.version != cidr.network.version:
        return False
    longer = not isinstance(other, Cidr) or other.network.prefixlen >= cidr.network.prefixlen
    return longer and other.address in cidr.network


def _one_kind(values: list[Any]) -> None:
    kinds = {type(each) for each in values}
    if len(kinds) > 1 or kinds & {dict, list, type(None)}:
        raise CelError("no such overload")


def _is_sorted(values: list[Any]) -> bool:
    _one_kind(values)
    return all(a <= b for a, b in itertools.pairwise(values))


def _sum(values: list[Any]) -> Any:
    _one_kind(values)
    if not values:
        return 0
    kind = type(values[0])
    if kind not in (int, float, Duration):
        raise CelError("no such overload")
    found = kind(sum(values))
    if kind is int and not is_int64(found):
        raise CelError("integer overflow")
    return found


def _extreme(choose: Callable[[list[Any]], Any], name: str) -> Callable[[list[Any]], Any]:
    def run(values: list[Any]) -> Any:
        if not values:
            raise CelError(f"{name} called on empty list")
        _one_kind(values)
        return choose(values)

    return run


def _index_of(values: list[Any], wanted: Any) -> int:
    return next((i for i, each in enumerate(values) if equal(each, wanted)), -1)


def _last_index_of(values: list[Any], wanted: Any) -> int:
    return next((i for i in reversed(range(len(values))) if equal(values[i], wanted)), -1)


def _find(text: str, wanted: str) -> str:
    match = with_regexp(wanted, lambda regexp: regexp.find(text))
    return "" if match is None else match[0]


def _find_all(text: str, wanted: str, limit: int = -1) -> list[str]:
    most = None if limit < 0 else limit
    return list(with_regexp(wanted, lambda regexp: [*islice(regexp.find_all(text), most)]))


def _by_format(name: str) -> Callable[[str], list[str]]:
    return lambda text: [] if FORMATS[name](text) else [f"invalid {name}"]


_FORMATS: Final[dict[str, Callable[[str], list[str]]]] = {
    "dns1123Label": names.dns1123_label,
    "dns1123Subdomain": names.dns1123_subdomain,
    "dns1035Label": names.dns1035_label,
    "qualifiedName": names.qualified_name,
    "labelValue": names.label_value,
    "uri": _by_format("uri"),
    "uuid": _by_format("uuid"),
    "byte": _by_format("byte"),
    "date": _by_format("date"),
    "datetime": _by_format("date-time"),
}


def _validated(format_: Format, text: str) -> Optional:
    problems = format_.check(text)
    return Optional(True, problems) if problems else Optional(False)


def _named(name: str) -> Optional:
    check = _FORMATS.get(name)
    return Optional(False) if check is None else Optional(True, Format(name, check))


def _sign(value: Quantity) -> int:
    return (value > 0) - (value < 0)


def overloads() -> list[Overload]:
    """All of them."""
    kinds = ("int", "uint", "double", "bool", "Duration", "Timestamp", "string", "bytes")
    summed = ("int", "uint", "double", "Duration")
    ip: dict[str, Callable[[_Address], bool]] = {
        "isUnspecified": lambda a: a.is_unspecified,
        "isLoopback": lambda a: a.is_loopback,
        "isLinkLocalMulticast": lambda a: a.packed[:3] == b"\xe0\0\0" or a.packed[:2] == b"\xff\2",
        "isLinkLocalUnicast": lambda a: a.is_link_local,
        "isGlobalUnicast": lambda a: not (
            a.is_unspecified or a.is_loopback or a.is_multicast or a.is_link_local
            or str(a) == "255.255.255.255"
        ),
    }  # fmt: skip
    return [
        signature("quantity(string) Quantity", _quantity),
        signature("isQuantity(string) bool", _is(_quantity)),
        signature("Quantity.sign() int", _sign),
        signature("Quantity.isGreaterThan(Quantity) bool", Quantity.__gt__),
        signature("Quantity.isLessThan(Quantity) bool", Quantity.__lt__),
        signature("Quantity.compareTo(Quantity) int", lambda a, b: (a > b) - (a < b)),
        signature("Quantity.asApproximateFloat() double", float),
        signature("Quantity.asInteger() int", _whole),
        signature("Quantity.isInteger() bool", lambda value: value.denominator == 1),
        *(
            signature(f"Quantity.add({k}) Quantity", lambda a, b: Quantity(a + b))
            for k in ("Quantity", "int")
        ),
        *(
            signature(f"Quantity.sub({k}) Quantity", lambda a, b: Quantity(a - b))
            for k in ("Quantity", "int")
        ),
        signature("url(string) URL", _url),
        signature("isURL(string) bool", _is(_url)),
        signature("URL.getScheme() string", lambda url: url.scheme),
        signature("URL.getHost() string", lambda url: url.host),
        signature("URL.getHostname() string", _hostname),
        signature("URL.getPort() string", _port),
        signature("URL.getEscapedPath() string", lambda url: url.path),
        signature(
            "URL.getQuery() map<string, list<string>>",
            lambda url: parse_qs(url.query, keep_blank_values=True),
        ),
        signature("ip(string) IP", lambda text: Ip(_address(text))),
        signature("isIP(string) bool", _is(_address)),
        signature("ip.isCanonical(string) bool", lambda text: str(_address(text)) == text),
        signature("string(IP) string", str),
        signature("IP.family() int", lambda ip: ip.address.version),
        *(
            signature(f"IP.{name}() bool", functools.partial(_of_address, check))
            for name, check in ip.items()
        ),
        signature("cidr(string) CIDR", _cidr),
        signature("isCIDR(string) bool", _is(_cidr)),
        signature("string(CIDR) string", str),
        *(signature(f"CIDR.containsIP({each}) bool", _contains) for each in ("IP", "string")),
        *(signature(f"CIDR.containsCIDR({each}) bool", _contains) for each in ("CIDR", "string")),
        signature("CIDR.ip() IP", lambda cidr: Ip(cidr.address)),
        signature("CIDR.prefixLength() int", lambda cidr: cidr.network.prefixlen),
        signature("CIDR.masked() CIDR", lambda c: Cidr(c.network.network_address, c.network)),
        *(signature(f"list<{kind}>.isSorted() bool", _is_sorted) for kind in kinds),
        *(signature(f"list<{kind}>.sum() {kind}", _sum) for kind in summed),
        *(signature(f"list<{kind}>.min() {kind}", _extreme(min, "min")) for kind in kinds),
        *(signature(f"list<{kind}>.max() {kind}", _extreme(max, "max")) for kind in kinds),
        signature("list<A>.indexOf(A) int", _index_of),
        signature("list<A>.lastIndexOf(A) int", _last_index_of),
        signature("string.find(string) string", _find),
        signature("string.findAll(string) list<string>", _find_all),
        signature("string.findAll(string, int) list<string>", _find_all),
        signature("format.named(string) optional<Format>", _named),
        *(
            signature(f"format.{name}() Format", lambda name=name: _named(name).value)
            for name in _FORMATS
        ),
        signature("Format.validate(string) optional<list<string>>", _validated),
    ]


def _of_address(check: Callable[[_Address], bool], ip: Ip) -> bool:
    return check(ip.address)
