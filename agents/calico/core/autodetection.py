"""calico-node's IP_AUTODETECTION_METHOD, which selects the address of its Node; pure.

Source of the order and the messages: projectcalico/calico
node/pkg/lifecycle/startup/autodetection.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.emulator.net.stack.records import AddrInfo

FIRST_FOUND: Final = "first-found"
INTERNAL_IP: Final = "kubernetes-internal-ip"
_METHODS: Final = (
    f"{FIRST_FOUND}, {INTERNAL_IP}, can-reach=ADDRESS, interface=REGEX, skip-interface=REGEX "
    "or cidr=CIDR"
)
# The devices of container runtimes and pod networks.
_VIRTUAL: Final = re.compile(
    r"docker|cbr|dummy|virbr|lxcbr|veth|lo|cali|tunl|flannel|kube-ipvs|cni|nodelocaldns"
    r"|vxlan(-v6)?\.calico|(wireguard|wg-v6)\.cali"
)
_UNUSABLE: Final = tuple(map(Prefix.parse, ("127.0.0.0/8", "169.254.0.0/16")))


class Method(NamedTuple):
    """A parsed method; ``kind`` is the part before "=", and ``values`` are the list after it."""

    kind: str
    values: tuple[str, ...] = ()


class Detected(NamedTuple):
    """The selected address, and calico-node's log line."""

    address: AddrInfo
    message: str


def parse_method(text: str) -> Method:
    """Parse a method; raises UsageError."""
    if text in ("", FIRST_FOUND, INTERNAL_IP):
        return Method(text or FIRST_FOUND)
    kind, _, rest = text.partition("=")
    values = (rest,) if kind == "can-reach" else tuple(re.split(r"\s*,\s*", rest))
    checks: dict[str, Callable[[str], object]] = {
        "can-reach": _destination,
        "interface": re.compile,
        "skip-interface": re.compile,
        "cidr": _cidr,
    }
    if kind not in checks or not rest:
        raise UsageError(f"Invalid IP autodetection method: {text} (use {_METHODS})")
    try:
        for value in values:
            checks[kind](value)
    except (UsageError, re.error) as error:
        raise UsageError(f"Invalid IP autodetection method: {text} ({error})") from None
    return Method(kind, values)


def _destination(text: str) -> int:
    try:
        return parse_ip(text)
    except UsageError:
        raise UsageError("use an IPv4 address; host names are not emulated here") from None


def _cidr(text: str) -> Prefix:
    address, _, length = text.partition("/")
    if not (length.isascii() and length.isdigit() and len(length) < 3 and int(length) <= 32):
        raise UsageError(f"{text!r} is not a CIDR")
    return Prefix.of(parse_ip(address), int(length))


def detect(
    method: Method,
    addresses: Sequence[AddrInfo],
    internal_ip: int,
    source_for: Callable[[int], int | None],
) -> Detected:
    """Select one of a node's addresses; raises UsageError if none matches.

    ``source_for`` returns the source address of packets to a destination.
    """
    kind, values = method
    wanted = source_for(parse_ip(values[0])) if kind == "can-reach" else internal_ip

    def matches(each: AddrInfo) -> bool:
        if kind in ("can-reach", INTERNAL_IP):
            return each.ip == wanted
        if kind == "cidr":
            return any(each.ip in _cidr(value) for value in values)
        is_named = any(re.search(value, each.dev) for value in values)
        return is_named if kind == "interface" else not (is_named or _VIRTUAL.match(each.dev))

    listed = f"[{' '.join(values)}]"
    # Upstream starts at the last interface.
    for each in sorted(addresses, key=lambda each: -each.index):
        if matches(each) and not any(each.ip in prefix for prefix in _UNUSABLE):
            cidr = f"{format_ip(each.ip)}/{each.length}"
            text = {
                "interface": f"{cidr} on matching interface {each.dev}",
                "cidr": f"{cidr} on interface {each.dev} matching cidrs {listed}",
                "can-reach": f"{cidr}, detected by connecting to {''.join(values)}",
                "skip-interface": (
                    f"on interface {each.dev}: {cidr} while skipping matching interfaces"
                ),
            }.get(kind, f"on interface {each.dev}: {cidr}")
            return Detected(each, f"Using autodetected IPv4 address {text}")
    if kind == "can-reach":
        raise UsageError(
            f"Unable to auto-detect IPv4 address by connecting to {values[0]}: network is "
            "unreachable"
        )
    how = {
        "interface": f" using interface regexes {listed}",
        "cidr": f" using interface cidr {listed}",
        "skip-interface": f" while excluding {listed}",
    }.get(kind, "")
    raise UsageError(
        f"Unable to auto-detect an IPv4 address{how}: no valid IPv4 addresses found on the host "
        "interfaces"
    )
