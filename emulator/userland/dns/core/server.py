"""The server that a Corefile defines: its ports, their zones, and each zone's plugins."""

from __future__ import annotations

import itertools
from dataclasses import dataclass, field
from importlib import import_module
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.net.addr import unbracketed
from podwire.emulator.userland.dns.core.cluster import ClusterNames, is_address
from podwire.emulator.userland.dns.core.corefile import CorefileError, duration_of
from podwire.emulator.userland.dns.core.plugin import (
    Setup,
    chain,
    matching_zone,
    refuse,
)
from podwire.emulator.userland.dns.core.plugins.bind import ANY_ADDRESS, bound_addresses
from podwire.emulator.userland.dns.core.plugins.loop import Loop

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.userland.dns.core.corefile import Directive, ServerBlock
    from podwire.emulator.userland.dns.core.message import Handling, Request
    from podwire.emulator.userland.dns.core.plugin import Next, Plugin

# Plugins that answer or change something, in the order in which CoreDNS asks them.
PLUGINS: Final = {
    "errors": "logging:Errors",
    "log": "logging:Log",
    "loadbalance": "loadbalance:LoadBalance",
    "cache": "cache:Cache",
    "rewrite": "rewrite:Rewrite",
    "autopath": "autopath:AutoPath",
    "template": "template:Template",
    "hosts": "hosts:Hosts",
    "kubernetes": "kubernetes:Kubernetes",
    "file": "file:File",
    "loop": "loop:Loop",
    "forward": "forward:Forward",
    "whoami": "whoami:WhoAmI",
}
# One plugin gets all directives of its name in a server block.
_COMBINED: Final = ("rewrite", "file")
# Apart from these, the answers of ``kubernetes`` depend on nothing but its objects.
_WITHOUT_INFLUENCE: Final = frozenset(
    ("cache", "errors", "forward", "kubernetes", "loadbalance", "loop", "whoami")
)
# Additional servers other than DNS, with the port and path they have by default.
ENDPOINTS: Final = {"health": ":8080", "ready": ":8181", "prometheus": "localhost:9153"}
RELOAD_S: Final = 30.0
MIN_RELOAD_S: Final = 2.0
# Accepted with a warning, because common Corefiles have them.
IGNORED: Final = frozenset(
    ("bufsize", "cancel", "debug", "metadata", "minimal", "multisocket", "timeouts")
)
# Plugins of CoreDNS that the emulator does not have.
NOT_EMULATED: Final = (
    "acl any auto azure chaos clouddns dns64 dnssec dnstap erratic etcd geoip "
    "grpc header k8s_external local nsid on pprof root route53 secondary sign tls trace transfer "
    "tsig view"
)


@dataclass(slots=True)
class Zone:
    """The plugins of one server block."""

    names: tuple[str, ...]
    answer: Next
    # Each with the directives that it was built from.
    plugins: dict[Plugin, list[Directive]]


@dataclass(slots=True)
class Port:
    """One port of an address, and its zones."""

    address: str
    number: int
    zones: dict[str, Zone] = field(default_factory=dict)

    @property
    def key(self) -> tuple[str, int]:
        """Its key in ``DnsServer.ports``."""
        return self.address, self.number

    @property
    def suffix(self) -> str:
        """What follows ``ZONE:PORT`` in messages."""
        return "" if self.address == ANY_ADDRESS else f" on {self.address}"

    def answer(self, request: Request) -> Handling:
        """The handling of a request by the zone with the longest name."""
        zone = matching_zone(request.name, tuple(self.zones))
        if not zone:
            return refuse(request)
        return self.zones[zone].answer(request)


class Environment(NamedTuple):
    """What the server is given: files, variables, randomness, its log and the cluster's names."""

    env: Mapping[str, str]
    read: Callable[[str], str]
    log: Callable[[str], None]
    now: Callable[[], float]
    rng: random.Random
    cluster: ClusterNames
    is_synced: Callable[[], bool]
    # Those of eth0.
    addresses: tuple[str, ...] = ()


@dataclass(slots=True)
class DnsServer:
    """All ports of a Corefile, and the addresses of its HTTP servers."""

    ports: dict[tuple[str, int], Port] = field(default_factory=dict)
    # The plugin at each address and port.
    endpoints: dict[tuple[str, int], str] = field(default_factory=dict)
    # How long it keeps serving after SIGTERM, and how long it waits for the API server at first.
    lameduck_s: float = 0.0
    startup_s: float = 0.0
    names: ClusterNames = field(default_factory=ClusterNames)
    # How often to look for a changed Corefile; 0 without ``reload``.
    reload_s: float = 0.0
    uses_cluster: bool = False
    uses_pods: bool = False
    # The plugins that are accepted without effect, each with "", or with such an option.
    unused: list[tuple[str, str]] = field(default_factory=list)

    @property
    def loops(self) -> list[tuple[Port, Loop]]:
        """The ``loop`` plugins, with the port of each."""
        return [
            (port, plugin)
            for port in self.ports.values()
            for zone in port.zones.values()
            for plugin in zone.plugins
            if isinstance(plugin, Loop)
        ]


def build_server(blocks: Sequence[ServerBlock], given: Environment) -> DnsServer:
    """Make the plugins of all server blocks; raises CorefileError as CoreDNS would not start."""
    server = DnsServer(names=given.cluster)
    for block in blocks:
        ports = [
            server.ports.setdefault((address, block.port), Port(address, block.port))
            for address in bound_addresses(block.directives, given.addresses)
        ]
        plugins = _plugins(server, ports[0], block, given)
        zone = Zone(block.zones, chain([*plugins]), plugins)
        for port, name in itertools.product(ports, block.zones):
            if name in port.zones:
                line = block.directives[0].line if block.directives else None
                text = (
                    f"cannot serve dns://{name}:{block.port}{port.suffix} - it is already defined"
                )
                raise line.error(text) if line else CorefileError(text)
            port.zones[name] = zone
    for address, number in server.ports:
        if address != ANY_ADDRESS and (ANY_ADDRESS, number) in server.ports:
            raise CorefileError(
                f"plugin/bind: listening on port {number} of both {address} and all addresses is "
                "not emulated; use bind in all server blocks of this port"
            )
    return server


def _plugins(
    server: DnsServer, port: Port, block: ServerBlock, given: Environment
) -> dict[Plugin, list[Directive]]:
    def unused(plugin: str, option: str) -> None:
        server.unused.append((plugin, option))
        what = option or "this plugin"
        given.log(f"[WARNING] plugin/{plugin}: {what} is not emulated and has no effect")

    found: dict[str, list[Setup]] = {}
    for directive in block.directives:
        name = directive.name
        if name in ENDPOINTS:
            _add_endpoint(server, directive)
        elif name == "reload":
            server.reload_s = _interval(directive)
            if directive.args[1:]:
                duration_of(directive.line, directive.args[1])
                unused(name, "jitter")
        elif name in PLUGINS:
            found.setdefault(name, []).append(
                Setup(
                    directive, block.zones, lookup=port.answer, on_unused=unused, **given._asdict()
                )
            )
        elif name in IGNORED:
            unused(name, "")
        elif name != "bind":
            raise _unknown(directive)
    plugins: dict[Plugin, list[Directive]] = {}
    autopaths, options = [], None
    for name, place in PLUGINS.items():
        setups = found.get(name, [])
        module, _, kind = place.partition(":")
        for setup in [setups] if setups and name in _COMBINED else setups:
            made = getattr(import_module(f"{__package__}.plugins.{module}"), kind)(setup)
            plugins[made] = [s.directive for s in (setup if isinstance(setup, list) else [setup])]
            if name == "kubernetes":
                made.is_alone = found.keys() <= _WITHOUT_INFLUENCE
                server.uses_cluster = True
                server.uses_pods |= made.options.pods == "verified"
                server.startup_s = max(server.startup_s, made.options.startup_s)
                options = made.options
            elif name == "autopath":
                autopaths.append(made)
    for autopath in autopaths:
        autopath.use_kubernetes(options)
    return plugins


def _add_endpoint(server: DnsServer, directive: Directive) -> None:
    """``health``, ``ready`` or ``prometheus``, with an optional address."""
    name = directive.name
    if len(directive.args) > 1:
        raise directive.wrong_arguments()
    address = directive.args[0] if directive.args else ENDPOINTS[name]
    host, colon, port = address.rpartition(":")
    if not colon or not port.isdecimal() or len(port) > 5 or int(port) > 65535:
        raise directive.error(f"address {address}: missing or invalid port")
    host = {"": ANY_ADDRESS, "0.0.0.0": ANY_ADDRESS, "localhost": "127.0.0.1"}.get(host, host)
    host = unbracketed(host)
    if not is_address(host):
        raise directive.error(f"listening on the name {host} is not emulated")
    server.endpoints[host, int(port)] = name
    for line in directive.block:
        match name, [word.text for word in line.words]:
            case "health", ["lameduck", text]:
                server.lameduck_s = max(server.lameduck_s, duration_of(line, text))
            case _, words:
                raise line.error(f"plugin/{name}: '{' '.join(words)}' is not emulated")


def _interval(directive: Directive) -> float:
    """``reload 10s``."""
    if directive.args[2:] or directive.block:
        raise directive.wrong_arguments()
    text = directive.args[0] if directive.args else f"{RELOAD_S:.0f}s"
    interval = parse_duration_s(text)
    if interval is None:
        raise directive.error(f'time: invalid duration "{text}"')
    if interval < MIN_RELOAD_S:
        raise directive.error(f"interval value must be greater or equal to {MIN_RELOAD_S:.0f}s")
    return interval


def _unknown(directive: Directive) -> Exception:
    if directive.name in NOT_EMULATED.split():
        available = ", ".join(sorted((*PLUGINS, "bind")))
        text = f"plugin {directive.name!r} is not emulated; available: {available}"
        return directive.line.error(text)
    return directive.line.error(f"Unknown directive '{directive.name}'")
