"""Parses MetalLB's objects, which have passed their schema, and rejects what its webhook does."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.kube.apimachinery.kinds.labelselector import validate_label_selector
from podwire.emulator.kube.apimachinery.labels import from_label_selector
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.metallb.model import (
    DEFAULT_POOL,
    BgpAdvertisement,
    Config,
    Defaults,
    L2Advertisement,
    Peer,
    Pool,
    Range,
    Reservation,
    Scope,
)
from podwire.emulator.net.addr import address_or_none, ip_version, prefix_or_none

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from podwire.emulator.kube.apimachinery.labels import Selector
    from podwire.emulator.kube.apimachinery.objects import Object

# RFC 4271 allows no shorter hold time, except 0.
MIN_HOLD_S: Final = 3


class ConfigError(UsageError):
    """An object that MetalLB rejects."""


def read_config(objects: Iterable[Object], defaults: Defaults) -> Config:
    """Combine objects of any of the kinds with the cluster file's settings; skip invalid ones."""
    ordered = sorted(objects, key=lambda obj: (name_of(obj), namespace_of(obj)))

    def all_of[T](kind: str, read: Callable[[Object], T]) -> list[T]:
        found = []
        for obj in ordered:
            if obj.get("kind") == kind:
                with contextlib.suppress(ConfigError):
                    found.append(read(obj))
        return found

    pools = all_of("IPAddressPool", read_pool)
    l2 = all_of("L2Advertisement", read_l2_advertisement)
    bgp = all_of("BGPAdvertisement", read_bgp_advertisement)
    if prefixes := [each for each in (defaults.pool, defaults.pool6) if each is not None]:
        ranges = tuple(Range(each.network, each.broadcast, str(each)) for each in prefixes)
        pools.append(Pool(DEFAULT_POOL, ranges, {}))
        if defaults.mode == "bgp":
            bgp.append(BgpAdvertisement(DEFAULT_POOL, Scope((DEFAULT_POOL,))))
        else:
            l2.append(L2Advertisement(DEFAULT_POOL, Scope((DEFAULT_POOL,))))
    return Config(
        tuple(pools),
        tuple(l2),
        tuple(bgp),
        tuple(all_of("BGPPeer", read_peer)),
        dict(pair for each in all_of("Community", read_aliases) for pair in each),
    )


def read_pool(obj: Object) -> Pool:
    """Parse an IPAddressPool."""
    spec, name = _spec(obj), name_of(obj)
    if not spec.get("addresses"):
        raise ConfigError(f"parsing address pool {name}: pool has no prefixes defined")
    reservation = None
    if (wanted := spec.get("serviceAllocation")) is not None:
        reservation = Reservation(
            wanted.get("priority") or 0,
            _unique(wanted, "namespaces"),
            _selectors(wanted, "namespaceSelectors"),
            _selectors(wanted, "serviceSelectors"),
        )
    return Pool(
        name,
        tuple(_range(text, name) for text in spec["addresses"]),
        obj["metadata"].get("labels") or {},
        spec.get("autoAssign") is not False,
        bool(spec.get("avoidBuggyIPs")),
        reservation,
    )


def ranges_of(obj: Object) -> str:
    """Return a clause with the ranges of an IPAddressPool."""
    ranges = ", ".join(_spec(obj).get("addresses") or ())
    return f"IPAddressPool {namespace_of(obj)}/{name_of(obj)} has spec.addresses: [{ranges}]"


def _range(text: str, pool: str) -> Range:
    start, dash, end = (part.strip() for part in text.partition("-"))
    first, last = address_or_none(start), address_or_none(end)
    if not dash:
        if "/" in text and (prefix := prefix_or_none(text, strict=False)) is not None:
            return Range(prefix.network, prefix.broadcast, text)
        problem = "expected a prefix such as 192.0.2.0/24, or a range such as 192.0.2.1-192.0.2.9"
    elif first is None:
        problem = f'invalid start IP "{start}"'
    elif last is None or ip_version(first) != ip_version(last):
        problem = f'invalid end IP "{end}"'
    elif first > last:
        problem = f'start IP "{start}" is after the end IP "{end}"'
    else:
        return Range(first, last, text)
    raise ConfigError(
        f'parsing address pool {pool}: invalid CIDR "{text}" in pool "{pool}": {problem}'
    )


def read_l2_advertisement(obj: Object) -> L2Advertisement:
    """Parse an L2Advertisement."""
    spec = _spec(obj)
    preferences = tuple(
        (each["weight"], _selector(each["preference"], "preferredNodeSelectors"))
        for each in spec.get("preferredNodeSelectors") or ()
    )
    interfaces = tuple(spec.get("interfaces") or ())
    return L2Advertisement(name_of(obj), _scope(spec), interfaces, preferences)


def read_bgp_advertisement(obj: Object) -> BgpAdvertisement:
    """Parse a BGPAdvertisement."""
    spec, name = _spec(obj), name_of(obj)
    length, scope = spec.get("aggregationLength", 32), _scope(spec)
    if length > 32:
        raise ConfigError(f"invalid aggregation length {length} for IPv4")
    if (length_v6 := spec.get("aggregationLengthV6", 128)) > 128:
        raise ConfigError(f"invalid aggregation length {length_v6} for IPv6")
    if scope.service_selectors and (length, length_v6) != (32, 128):
        raise ConfigError(
            f"serviceSelectors and aggregationLength are mutually exclusive in {name}"
        )
    communities = _unique(spec, "communities")
    for text in communities:
        if ":" in text:
            parse_community(text)
    local_pref = spec.get("localPref") or 0
    return BgpAdvertisement(
        name, scope, length, local_pref, communities, _unique(spec, "peers"), length_v6
    )


def parse_community(text: str) -> tuple[int, ...]:
    """Parse ``AS:VALUE`` or ``large:AS:VALUE:VALUE``."""
    parts, count, limit = text.split(":"), 2, 1 << 16
    if parts[0] == "large":
        parts, count, limit = parts[1:], 3, 1 << 32
    if len(parts) != count or not all(
        part.isascii() and part.isdigit() and len(part) <= 10 and int(part) < limit
        for part in parts
    ):
        raise ConfigError(
            f'invalid community "{text}": expected two 16-bit numbers such as 65535:65282, or '
            "large: and three 32-bit numbers"
        )
    return tuple(map(int, parts))


def read_aliases(obj: Object) -> list[tuple[str, tuple[int, ...]]]:
    """Parse a Community."""
    return [
        (each.get("name", ""), parse_community(each.get("value", "")))
        for each in _spec(obj).get("communities") or ()
    ]


def read_peer(obj: Object) -> Peer:
    """Parse a BGPPeer."""
    spec, name = _spec(obj), name_of(obj)
    try:
        _check_peer(spec)
        hold_s, keepalive_s = _timers(spec)
        secret = (spec.get("passwordSecret") or {}).get("name")
        is_internal = spec.get("dynamicASN") == "internal"
        return Peer(
            name,
            _address(spec, "peerAddress"),
            spec["myASN"],
            spec["myASN"] if is_internal else spec.get("peerASN") or 0,
            spec.get("peerPort") or 179,
            _address(spec, "sourceAddress"),
            _address(spec, "routerID"),
            hold_s,
            keepalive_s,
            _duration_s(spec, "connectTime"),
            bool(spec.get("ebgpMultiHop")),
            bool(spec.get("enableGracefulRestart")),
            spec.get("password") or "",
            (namespace_of(obj), secret) if secret else None,
            spec.get("bfdProfile") or "",
            _selectors(spec, "nodeSelectors"),
        )
    except ConfigError as error:
        raise ConfigError(f"parsing peer {name}: {error}") from None


def _check_peer(spec: Object) -> None:
    if not spec.get("myASN"):
        raise ConfigError("missing local ASN")
    if ":" in spec.get("routerID", ""):
        raise ConfigError(f'invalid routerID "{spec["routerID"]}"')
    for one, other in (("peerASN", "dynamicASN"), ("peerAddress", "interface")):
        if bool(spec.get(one)) == bool(spec.get(other)):
            raise ConfigError(f"exactly one of {one} and {other} must be set")
    if spec.get("ebgpMultiHop") and spec.get("peerASN") == spec["myASN"]:
        raise ConfigError("invalid ebgp-multihop parameter set for an ibgp peer")
    if spec.get("password") and (spec.get("passwordSecret") or {}).get("name"):
        raise ConfigError("password and passwordSecret are mutually exclusive")


def _timers(spec: Object) -> tuple[float | None, float | None]:
    """Return the hold time and the keepalive interval; either implies the other."""
    hold_s, keepalive_s = _duration_s(spec, "holdTime"), _duration_s(spec, "keepaliveTime")
    if hold_s is None:
        if keepalive_s is None:
            return None, None
        hold_s = 3 * keepalive_s
    if 0 < int(hold_s) < MIN_HOLD_S:
        raise ConfigError(f'invalid hold time "{hold_s:g}s": must be 0 or >={MIN_HOLD_S}s')
    if keepalive_s is not None and keepalive_s > hold_s:
        raise ConfigError("invalid keepaliveTime: must be lower than holdTime")
    return hold_s, hold_s / 3 if keepalive_s is None else keepalive_s


def _duration_s(spec: Object, field: str) -> float | None:
    if field not in spec:
        return None
    found = parse_duration_s(spec[field])
    if found is None or found < 0:
        raise ConfigError(f'invalid {field} "{spec[field]}": expected a duration such as 90s')
    return found


def _address(spec: Object, field: str) -> int | None:
    if not spec.get(field):
        return None
    if (ip := address_or_none(spec[field])) is None:
        raise ConfigError(f'invalid {field} "{spec[field]}"')
    return ip


def _spec(obj: Object) -> Object:
    return obj.get("spec") or {}


def _scope(spec: Object) -> Scope:
    return Scope(
        _unique(spec, "ipAddressPools"),
        _selectors(spec, "ipAddressPoolSelectors"),
        _selectors(spec, "nodeSelectors"),
        _selectors(spec, "serviceSelectors"),
    )


def _unique(spec: Object, field: str) -> tuple[Any, ...]:
    values = tuple(spec.get(field) or ())
    seen = set()
    for value in values:
        if (text := str(value)) in seen:
            raise ConfigError(f'duplicate definition of {field} "{text}"')
        seen.add(text)
    return values


def _selectors(spec: Object, field: str) -> tuple[Selector, ...]:
    return tuple(_selector(each, field) for each in _unique(spec, field))


def _selector(value: Object, field: str) -> Selector:
    if errors := validate_label_selector(value, field):
        raise ConfigError(f"invalid label selector: {errors[0]}")
    selector = from_label_selector(value)
    assert selector is not None
    return selector
