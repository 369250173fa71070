"""Explains what a speaker does with the routes to an address."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.bird.core.filters.evaluation import evaluate
from podwire.agents.bird.core.filters.language import Source
from podwire.agents.bird.core.messages.attributes import segments
from podwire.agents.bird.core.net import Net
from podwire.agents.bird.core.path import filter_context
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.agents.bird.core.path import Path
    from podwire.agents.bird.core.speaker import Speaker


def best_route(speaker: Speaker, ip: int) -> tuple[Net, Path] | None:
    """Return the most specific route to an address, unless that is the default route."""
    table, host = speaker.tables[speaker.afi], Prefix.single(ip)
    nets = (Net.of(Prefix.of(ip, length)) for length in range(host.length, 0, -1))
    return next(((net, path) for net in nets if (path := table.best(net.key))), None)


class Rejection(NamedTuple):
    """A filter's decision; ``direction`` is "export to" or "import from"."""

    net: Net
    direction: str
    peer: str


def rejections(speaker: Speaker, ip: int, name_of: Callable[[int], str]) -> Iterator[Rejection]:
    """Yield where the speaker's filters reject the route to an address."""
    afi, host = speaker.afi, Net.of(Prefix.single(ip))
    best, kernel = best_route(speaker, ip), speaker.config.kernel
    if best and kernel and best[1].channel.source is Source.BGP:
        net, path = best
        if not evaluate(kernel.export_filter, net, path.attrs, filter_context(path)).accept:
            yield Rejection(net, "export to", "the kernel")
    for peer in speaker.peers.values():
        settings, name = peer.config.channel(afi), name_of(peer.config.neighbor)
        if peer.session is None or settings is None:
            continue
        channel = peer.exchange.channels[afi]
        for key, path in channel.received.items():
            net = Net.from_key(afi, key[4:] if channel.with_path_ids else key)
            is_needed = net.length and net.covers(host)
            if is_needed and not speaker.tables[afi].find(net.key, channel, path.path_id):
                yield Rejection(net, "import from", name)
        if best and best[1].channel is not channel:
            net, path = best
            if not evaluate(settings.export_filter, net, path.attrs, filter_context(path)).accept:
                yield Rejection(net, "export to", name)


class UnusableRoute(NamedTuple):
    """A route that a peer has announced, and what BGP itself holds against it."""

    net: Net
    peer: str
    reason: str


def unusable_routes(
    speaker: Speaker, ip: int, name_of: Callable[[int], str]
) -> Iterator[UnusableRoute]:
    """Yield the received routes that would carry packets to an address, if they were usable.

    Peers routinely send a speaker's own routes back, so an invalid route counts only if it is more
    specific than the best one.
    """
    best, host = best_route(speaker, ip), Net.of(Prefix.single(ip))
    if best and not best[1].reachable:
        yield UnusableRoute(best[0], name_of(best[1].channel.neighbor), "NEXT_HOP is unreachable")
    shortest = best[0].length if best else 0
    for peer in speaker.peers.values():
        if peer.session is None or peer.config.channel(speaker.afi) is None:
            continue
        for key, reason in peer.exchange.channels[speaker.afi].invalid.items():
            net = Net.from_key(speaker.afi, key)
            if net.length > shortest and net.covers(host):
                yield UnusableRoute(net, name_of(peer.config.neighbor), reason)


def preference(speaker: Speaker, ip: int, name_of: Callable[[int], str]) -> str:
    """Return from which peers the speaker has routes to an address, the best first; or ""."""
    if (best := best_route(speaker, ip)) is None:
        return ""
    offers = (
        f"{name_of(path.channel.neighbor)} (AS path {_as_path(path)})"
        for path in speaker.tables[speaker.afi].paths(best[0].key)
        if path.channel.source is Source.BGP
    )
    listed = ", ".join(dict.fromkeys(offers))
    return listed and f"learns {best[0]} from {listed}"


def _as_path(path: Path) -> str:
    return " ".join(str(asn) for _, part in segments(path.attrs.as_path) for asn in part) or "empty"


def disabled_protocols(speaker: Speaker, machine: str, ip: int, *, forwards: bool) -> list[Reason]:
    """Return the protocols that birdc has disabled, if routes to an address depend on them.

    ``forwards`` is whether the packets for the address pass this machine.
    """
    config, best, host = speaker.config, best_route(speaker, ip), Net.of(Prefix.single(ip))
    is_learned = best is not None and best[1].channel.source is Source.BGP
    is_unresolved = best is not None and not best[1].reachable
    lost = [
        (static.name, "it does not announce its own routes")
        for static in config.static
        if static.disabled and any(route.net.covers(host) for route in static.routes)
    ]
    if config.kernel and config.kernel.disabled and is_learned and forwards:
        lost.append((config.kernel.name, "the kernel does not get its routes"))
    is_direct = is_unresolved or bool(speaker.interface_to(ip)) or _is_own(speaker, host)
    if config.direct and config.direct.disabled and is_direct:
        lost.append((config.direct.name, "it has no routes to the machine's own subnets"))
    birdc = "birdc" if config.afi.version == 4 else "birdc6"
    others = [config.kernel, config.direct, *config.static]
    count = sum(each.disabled for each in others if each)
    count += sum(not (each.enabled or each.config.disabled) for each in speaker.peers.values())
    if lost and count > 1:
        cause = f"{count} protocols of {machine}'s BIRD are disabled with {birdc}."
        command = "podwire", "exec", machine, "--", birdc, "enable", "all"
        return [Reason("route-missing", cause, "Enable them", [command])]
    return [
        Reason(
            "route-missing",
            f"The protocol {name} of {machine}'s BIRD is disabled with {birdc}, so {consequence}.",
            "Enable it",
            [("podwire", "exec", machine, "--", birdc, "enable", name)],
        )
        for name, consequence in lost
    ]


def _is_own(speaker: Speaker, host: Net) -> bool:
    addresses = (each.address for nic in speaker.local.interfaces for each in nic.addresses)
    return host.key[1:] in addresses
