"""calico-node's variables that select the addresses of its Node, and their methods; pure.

Source of the order and the messages: projectcalico/calico
node/pkg/lifecycle/startup/autodetection.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.net.addr import Prefix, address_or_none, format_ip, ip_version, prefix_or_none

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence

    from podwire.emulator.net.stack.records import AddrInfo

FIRST_FOUND: Final = "first-found"
INTERNAL_IP: Final = "kubernetes-internal-ip"
# By IP version: the variable that has an address, "autodetect" or "none", and that of the method.
ADDRESS_VARIABLES: Final = {4: "IP", 6: "IP6"}
METHOD_VARIABLES: Final = {4: "IP_AUTODETECTION_METHOD", 6: "IP6_AUTODETECTION_METHOD"}
INTERVAL_VARIABLE: Final = "AUTODETECT_POLL_INTERVAL"
INTERVAL_S: Final = 60.0
# A shorter interval would keep the node busy.
MIN_INTERVAL_S: Final = 1.0
# The kind of method for an address in one of ``ADDRESS_VARIABLES``.
GIVEN: Final = "given"
_METHODS: Final = (
    f"{FIRST_FOUND}, {INTERNAL_IP}, can-reach=ADDRESS, interface=REGEX, skip-interface=REGEX "
    "or cidr=CIDR"
)
# The devices of container runtimes and pod networks.
_VIRTUAL: Final = re.compile(
    r"docker|cbr|dummy|podman|virbr|lxcbr|veth|lo|br-|cali|tunl|flannel|kube-ipvs|cni|nodelocaldns"
    r"|vxlan(-v6)?\.calico|(wireguard|wg-v6)\.cali"
)
_UNUSABLE: Final = tuple(
    map(Prefix.parse_any, ("127.0.0.0/8", "169.254.0.0/16", "::1/128", "fe80::/10"))
)


class Method(NamedTuple):
    """A parsed method; ``kind`` is the part before "=", and ``values`` are the list after it."""

    kind: str
    values: tuple[str, ...] = ()


class Detected(NamedTuple):
    """The selected address, and calico-node's log line."""

    address: AddrInfo
    message: str


class Detection(NamedTuple):
    """What a container's environment says about the node's addresses."""

    # By IP version; without one, the node keeps its address.
    methods: Mapping[int, Method]
    # Between repetitions; 0 if detection runs only when the container starts.
    interval_s: float = 0.0
    # The variables without effect, and what happens instead.
    ignored: tuple[str, ...] = ()


def variables(families: Collection[int]) -> list[str]:
    """Return the variables that have an effect in a cluster with these IP versions."""
    tables = METHOD_VARIABLES, ADDRESS_VARIABLES
    return [
        *(names[each] for names in tables for each in sorted({4, *families})),
        INTERVAL_VARIABLE,
    ]


def read_detection(env: Mapping[str, str], families: Collection[int]) -> Detection:
    """Read the ``variables``; raises UsageError.

    Upstream repeats the detection only with ``IP=autodetect``, which all its manifests have, and
    the DaemonSet that Podwire supplies lacks.  Here, naming a method is enough too.
    """
    methods, ignored = {}, []
    for version in families:
        name = ADDRESS_VARIABLES[version]
        text = env.get(name, "")
        if text in ("", "autodetect"):
            method = env.get(METHOD_VARIABLES[version], "")
            kind, _, host = method.partition("=")
            if (version, kind) == (6, "can-reach") and address_or_none(host) is None:
                reason = "host names are not resolved here; the node keeps its address"
                ignored.append(f"{METHOD_VARIABLES[6]}={method} ({reason})")
            else:
                methods[version] = parse_method(method, version)
        elif text != "none":
            ip = address_or_none(address := text.partition("/")[0])
            if ip is None or ip_version(ip) != version:
                raise UsageError(
                    f"Environment does not contain a valid IPv{version} address: {name}={text} "
                    "(use an address, autodetect or none)"
                )
            methods[version] = Method(GIVEN, (address,))
    if not any(env.get(name) for name in (ADDRESS_VARIABLES[4], *METHOD_VARIABLES.values())):
        return Detection(methods)
    text = env.get(INTERVAL_VARIABLE, "")
    interval_s = parse_duration_s(text) if text else INTERVAL_S
    if interval_s is None or interval_s < MIN_INTERVAL_S:
        ignored.append(f"{INTERVAL_VARIABLE}={text} (not a duration of at least 1s; 60s applies)")
        interval_s = INTERVAL_S
    return Detection(methods, interval_s, tuple(ignored))


def parse_method(text: str, version: int = 4) -> Method:
    """Parse a method for an IP version; raises UsageError."""
    if text in ("", FIRST_FOUND, INTERNAL_IP):
        return Method(text or FIRST_FOUND)
    kind, _, rest = text.partition("=")
    values = (rest,) if kind == "can-reach" else tuple(re.split(r"\s*,\s*", rest))
    checks: dict[str, Callable[[str], object]] = {
        "can-reach": lambda value: _destination(value, version),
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


def _destination(text: str, version: int) -> int:
    ip = address_or_none(text)
    if ip is None or ip_version(ip) != version:
        raise UsageError(f"use an IPv{version} address; host names are not emulated here")
    return ip


def _cidr(text: str) -> Prefix:
    prefix = prefix_or_none(text, strict=False) if "/" in text else None
    if prefix is None:
        raise UsageError(f"{text!r} is not a CIDR")
    return prefix


def detect(
    method: Method,
    addresses: Sequence[AddrInfo],
    internal_ip: int,
    source_for: Callable[[int], int | None],
) -> Detected:
    """Select one of a node's addresses; raises UsageError if none matches.

    ``addresses`` have the IP version of ``internal_ip``, the address of the Kubernetes Node.
    ``source_for`` returns the source address of packets to a destination.
    """
    kind, values = method
    version = ip_version(internal_ip)
    wanted: int | None = internal_ip
    if kind == "can-reach":
        wanted = source_for(_destination(values[0], version))
    elif kind == GIVEN:
        wanted = address_or_none(values[0])

    def matches(each: AddrInfo) -> bool:
        if kind in ("can-reach", INTERNAL_IP, GIVEN):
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
            if kind == GIVEN:
                variable = f"{ADDRESS_VARIABLES[version]}={values[0]}"
                return Detected(each, f"Using IPv{version} address from environment: {variable}")
            text = {
                "interface": f"{cidr} on matching interface {each.dev}",
                "cidr": f"{cidr} on interface {each.dev} matching cidrs {listed}",
                "can-reach": f"{cidr}, detected by connecting to {''.join(values)}",
                "skip-interface": (
                    f"on interface {each.dev}: {cidr} while skipping matching interfaces"
                ),
            }.get(kind, f"on interface {each.dev}: {cidr}")
            return Detected(each, f"Using autodetected IPv{version} address {text}")
    if kind == GIVEN:
        raise UsageError(f"Unable to confirm IPv{version} address {values[0]} is on this host")
    if kind == "can-reach":
        raise UsageError(
            f"Unable to auto-detect IPv{version} address by connecting to {values[0]}: network "
            "is unreachable"
        )
    how = {
        "interface": f" using interface regexes {listed}",
        "cidr": f" using interface cidr {listed}",
        "skip-interface": f" while excluding {listed}",
    }.get(kind, "")
    raise UsageError(
        f"Unable to auto-detect an IPv{version} address{how}: no valid IPv{version} addresses "
        "found on the host interfaces"
    )
