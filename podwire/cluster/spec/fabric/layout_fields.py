"""Reads ``racks``, ``spines``, ``routers`` and ``links``."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.spec.fabric.layout import (
    DEFAULT_SPINES,
    MAX_LINKS,
    MAX_NODES_PER_RACK,
    MAX_RACKS,
    MAX_ROUTERS,
    MAX_SPINES,
    Layout,
    Router,
    Wire,
)
from podwire.cluster.spec.node_spec import NODE_NAME, check_node_name
from podwire.cluster.spec.zones import MAX_DELAY_S, read_zone
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.topology import MTU
from podwire.emulator.spec.fields import Fields, type_name
from podwire.emulator.spec.rack import Rack

if TYPE_CHECKING:
    from podwire.cluster.spec.zones import Zones

# Routers without ``as`` are numbered from here, in the private range (RFC 6996).
FIRST_AS: Final = 64800
MAX_AS: Final = 2**32 - 2
# RFC 6793 reserves it for speakers with 2-byte numbers.
AS_TRANS: Final = 23456
# The least that IPv4 hosts must accept, and the usual jumbo frame.
MTU_RANGE: Final = (576, 9000)
# It leaves room for "tor-" and "b" in a label.
MAX_RACK_NAME: Final = 50


def read_layout(top: Fields, racks_override: object, zones: Zones) -> Layout | None:
    """Return None for a cluster on one segment; ``racks_override`` replaces ``racks``."""
    in_file = top.get("racks", None)
    top.declare("racks", type=("integer", "array"), minimum=1, maximum=MAX_RACKS)
    top.declare("racks", minItems=1, maxItems=MAX_RACKS, items={"type": ("string", "object")})
    racks = _racks(in_file if racks_override is None else racks_override, zones)
    spines = top.number("spines", DEFAULT_SPINES, 1, MAX_SPINES)
    routers = _entries(top, "routers", MAX_ROUTERS, ("string", "object"))
    links = _entries(top, "links", MAX_LINKS, ("array", "object"))
    if "spines" in top and not racks:
        raise UsageError("spines: only a cluster with racks has spines; add racks, or remove it")
    if not (racks or routers or links):
        return None
    if zones.delay_s and not racks:
        raise UsageError("zones.delay: with links, set the delay of each link instead")
    read = [_router(item, at) for at, item in enumerate(routers)]
    return Layout(
        racks,
        spines,
        zones.delay_s,
        tuple(router for router, _ in read),
        tuple(_wire(item, at) for at, item in enumerate(links)),
        frozenset(router.name for router, has_as in read if has_as),
    )


def _entries(top: Fields, name: str, most: int, types: tuple[str, ...]) -> list[Any]:
    value = top.get(name, [])
    top.declare(name, type="array", maxItems=most, items={"type": types})
    if not isinstance(value, list):
        raise UsageError(f"{name}: expected a list, found {type_name(value)}")
    if len(value) > most:
        raise UsageError(f"{name}: at most {most} are supported, got {len(value)}")
    return value


def _racks(value: object, zones: Zones) -> tuple[Rack, ...]:
    if value is None:
        return ()
    if isinstance(value, bool) or not isinstance(value, (int, list)):
        raise UsageError(f"racks: expected a number or a list, found {type_name(value)}")
    count = value if isinstance(value, int) else len(value)
    if not 1 <= count <= MAX_RACKS:
        raise UsageError(f"racks: must be between 1 and {MAX_RACKS}, got {count}")
    items = [{}] * count if isinstance(value, int) else value
    racks: dict[str, Rack] = {}
    for at, item in enumerate(items):
        rack = _rack(item, at, zones)
        if (other := racks.setdefault(rack.name, rack)) is not rack:
            raise UsageError(
                f"racks[{at}].name: {rack.name!r} is already the name of racks[{other.number}]"
            )
    zoned = [rack for rack in racks.values() if rack.zone]
    for rack in racks.values() if zoned else ():
        if not rack.zone:
            raise UsageError(
                f"racks[{rack.number}].zone: required, because racks[{zoned[0].number}] has a zone"
            )
    return tuple(racks.values())


def _rack(item: object, at: int, zones: Zones) -> Rack:
    fields = Fields({"name": item} if isinstance(item, str) else item, f"racks[{at}]")
    name = fields.text("name", f"rack-{at}")
    fields.declare("name", pattern=NODE_NAME.pattern, maxLength=MAX_RACK_NAME)
    if len(name) > MAX_RACK_NAME or not NODE_NAME.fullmatch(name):
        raise UsageError(
            f"{fields.path('name')}: {name!r} is not a valid rack name (lower-case letters, "
            f"digits, '-' and '.', at most {MAX_RACK_NAME})"
        )
    if name in zones.names:
        raise UsageError(
            f"{fields.path('name')}: {name!r} is also the name of a zone; rename one of them"
        )
    nodes = fields.number("nodes", 0, 0, MAX_NODES_PER_RACK)
    fields.declare("nodes", default=None)
    routers, zone = fields.number("routers", 1, 1, 2), read_zone(fields, zones, at, {})
    fields.refuse_unknown()
    return Rack(name, at, routers, zone, nodes if "nodes" in fields else None)


def _router(item: object, at: int) -> tuple[Router, bool]:
    """Return the router, and whether the file gives its AS number."""
    where = f"routers[{at}]"
    fields = Fields({"name": item} if isinstance(item, str) else item, where)
    name = fields.text("name", "")
    fields.declare("name", pattern=NODE_NAME.pattern, required=True)
    asn = fields.number("as", FIRST_AS + at, 1, MAX_AS)
    speaks_bgp = fields.boolean("bgp", default=True)
    fields.refuse_unknown()
    if not name:
        raise UsageError(f"{where}.name: a router needs a name")
    check_node_name(name, f"{where}.name", "router")
    if asn == AS_TRANS:
        raise UsageError(f"{where}.as: {AS_TRANS} is reserved; choose another number")
    return Router(name, asn, where, speaks_bgp), "as" in fields


def _wire(item: object, at: int) -> Wire:
    where = f"links[{at}]"
    if not isinstance(item, (list, dict)):
        raise UsageError(
            f"{where}: expected a list of machines, such as [r1, r2], or a mapping with ends, "
            f"found {type_name(item)}"
        )
    fields = Fields({"ends": item} if isinstance(item, list) else item, where)
    ends = fields.get("ends", [])
    fields.declare("ends", type="array", items={"type": "string"}, minItems=2, required=True)
    prefix = fields.prefix("cidr", "0.0.0.0/0")
    fields.declare("cidr", default=None)
    mtu = fields.number("mtu", MTU, *MTU_RANGE)
    delay_s, jitter_s = fields.seconds("delay", 0.0, 0.0), fields.seconds("jitter", 0.0, 0.0)
    loss, rate = _with_unit(fields, "loss"), _with_unit(fields, "rate")
    fields.declare("loss", type=("string", "number"), minimum=0, maximum=100)
    fields.declare("rate", type="string")
    fields.refuse_unknown()
    _check_ends(ends, where if isinstance(item, list) else fields.path("ends"))
    if delay_s > MAX_DELAY_S:
        raise UsageError(f"{where}.delay: must be at most {MAX_DELAY_S:g}s")
    if jitter_s > delay_s:
        raise UsageError(f"{where}.jitter: must not exceed the link's delay")
    if not 0 <= loss < 100:
        raise UsageError(f"{where}.loss: must be at least 0% and below 100%, got {loss:g}%")
    given = prefix if "cidr" in fields else None
    return Wire(f"link-{at}", (*ends,), where, given, (), mtu, delay_s, jitter_s, loss, int(rate))


def _with_unit(fields: Fields, name: str) -> float:
    """Read a setting as ``podwire impair`` does; 0 if it is absent."""
    value = fields.get(name, None)
    if value is None:
        return 0.0
    from podwire.emulator.net.fault_settings import parse_setting

    return float(parse_setting(name, str(value), fields.path("")))


def _check_ends(ends: object, where: str) -> None:
    if not isinstance(ends, list) or len(ends) < 2:
        raise UsageError(f"{where}: a link needs a list of at least 2 machines, such as [r1, r2]")
    seen = set()
    for name in ends:
        if not isinstance(name, str):
            raise UsageError(f"{where}: expected a machine's name, found {type_name(name)}")
        if name in seen:
            raise UsageError(f"{where}: {name} is listed twice")
        seen.add(name)
