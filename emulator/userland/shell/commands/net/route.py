"""route, of net-tools."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, format_ip, mask_of, parse_ip
from podwire.emulator.net.stack.ip.fib import Route, RouteType
from podwire.emulator.userland.shell.context import Command, ShellContext, whole_number
from podwire.emulator.userland.shell.options import OptionError, Syntax, not_emulated

SYNTAX: Final = Syntax(
    "n|numeric e|extend 4 F|fib A=", missing="6 C|cache v|verbose N|symbolic", in_order=True
)


async def route(ctx: ShellContext, argv: list[str]) -> int:
    """Print, add or delete routes."""
    args = SYNTAX.parse(argv)
    if args.value("A", "inet") != "inet" or len(args.values("e")) > 1:
        raise not_emulated("-ee or a family other than inet")
    if not args.operands:
        print_routes(ctx, numeric="n" in args, of_netstat="e" in args)
        return 0
    verb, *words = args.operands
    if verb not in ("add", "del", "delete"):
        raise OptionError(f"unknown command '{verb}'; use add or del", 3)
    wanted = _parse_route(words)
    try:
        if verb == "add":
            ctx.ns.route_change(wanted, mode="prepend")
        else:
            ctx.ns.route_del(wanted)
    except UsageError as error:
        reason = str(error).removeprefix("RTNETLINK answers: ")
        if "device" in reason and "find" in reason:
            reason = "No such device"
        elif "gateway" in reason:
            reason = "Network is unreachable"
        ctx.err(f"{'SIOCADDRT' if verb == 'add' else 'SIOCDELRT'}: {reason}\n")
        return 7
    return 0


def _parse_route(words: list[str]) -> Route:
    is_net = words[:1] == ["-net"]
    target, *words = (words[1:] if words[:1] in (["-net"], ["-host"]) else words) or [""]
    given: dict[str, str] = {}
    while words:
        word = words.pop(0)
        if word == "reject":
            given[word] = word
        elif word in ("netmask", "gw", "gateway", "metric", "dev", "device") and words:
            given[{"gateway": "gw", "device": "dev"}.get(word, word)] = words.pop(0)
        elif word in ("mss", "window", "irtt", "mod", "dyn", "reinstate"):
            raise not_emulated(word)
        elif words or "dev" in given:
            raise OptionError(f"unknown keyword '{word}'", 3)
        else:
            given["dev"] = word
    metric = whole_number(given.get("metric", "0"))
    if metric is None or metric >= 1 << 15:
        raise OptionError(f"invalid metric '{given['metric']}'", 3)
    try:
        if "netmask" in given:
            target = (
                f"{'0.0.0.0' if target == 'default' else target}/{mask_length(given['netmask'])}"
            )
        elif is_net and target != "default" and "/" not in target:
            raise UsageError("a network needs a netmask or a prefix length")
        return Route(
            Prefix(0, 0) if target == "default" else Prefix.parse(target),
            dev=given.get("dev", ""),
            gateway=parse_ip(given["gw"]) if "gw" in given else None,
            metric=metric,
            scope="host" if "reject" in given else "",
            type=RouteType.UNREACHABLE if "reject" in given else RouteType.UNICAST,
        )
    except UsageError as error:
        raise OptionError(str(error), 4) from None


def mask_length(text: str) -> int:
    """Return the prefix length of a dotted netmask; raises UsageError if it is not one."""
    mask = parse_ip(text)
    if mask != mask_of(mask.bit_count()):
        raise UsageError(f"bogus netmask {text}")
    return mask.bit_count()


def print_routes(ctx: ShellContext, *, numeric: bool, of_netstat: bool) -> None:
    """Print the main table; ``netstat -r`` and ``route -e`` have other columns."""
    columns = "  MSS Window  irtt" if of_netstat else "Metric Ref    Use"
    lines = [
        "Kernel IP routing table\n",
        f"Destination     Gateway         Genmask         Flags {columns} Iface\n",
    ]
    for each in ctx.ns.routes():
        hop = each.nexthops[0] if each.nexthops else each
        rejects = each.type in (RouteType.UNREACHABLE, RouteType.PROHIBIT)
        flags = "!" if rejects else "U"
        flags += "G" if hop.gateway is not None else ""
        flags += "H" if each.dst.length == 32 else ""
        target, gateway = format_ip(each.dst.network), format_ip(hop.gateway or 0)
        if not numeric:
            target = "default" if not each.dst.length else target
            gateway = "*" if hop.gateway is None and ctx.style == "busybox" else gateway
        dev, unset = hop.dev or "*", "0"
        if rejects and ctx.style != "busybox":
            gateway = dev = unset = "-"
        numbers = f"{each.metric:<6d} {unset:<2} {0:>7d}"
        if of_netstat:
            numbers = f"{unset:>5} {unset:<6} {unset:>5}"
        mask = format_ip(mask_of(each.dst.length))
        start = f"{target:<15} {gateway:<15} {mask:<15} {flags:<5}"
        lines.append(f"{start} {numbers} {dev}\n")
    ctx.out("".join(lines))


COMMAND: Final = Command(
    route, usage="route [-ne] [add|del [-net|-host] TARGET [netmask M] [gw GW] [metric N] [dev IF]]"
)
