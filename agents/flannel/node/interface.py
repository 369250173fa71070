"""Selects flanneld's interface and public address.

Source of the order and the messages: flannel's main.go and pkg/ipmatch/match.go.
"""

from __future__ import annotations

import functools
import re
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.flannel.core.iface_options import DEFAULT_OPTIONS
from podwire.agents.node_base.core.attachment import (
    devices_by_address,
    missing_routes,
    wrong_interface,
)
from podwire.agents.pod_network import Misconfiguration
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import V6, Prefix, format_ip, parse_ip
from podwire.emulator.net.faults import FLANNELD

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from podwire.agents.flannel.core.iface_options import IfaceOptions
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.net.stack.netns import NetNs


class Choice(NamedTuple):
    """An interface, its IPv4 address, and the address that other nodes send to."""

    name: str
    ip: int
    public_ip: int


def choose(
    options: IfaceOptions, ns: NetNs, log: Callable[[str], None], version: int = 4
) -> Choice:
    """Apply the options to a node's interfaces; raises UsageError with flanneld's fatal error.

    Without options, the default route of the IP ``version`` decides.
    """
    attempts = [(name, functools.partial(_by_name, name)) for name in options.names]
    attempts += [(text, functools.partial(_by_pattern, text)) for text in options.patterns]
    if options.can_reach:
        attempts.append((options.can_reach, functools.partial(_by_route, options.can_reach)))
    if not attempts:
        try:
            public = options.public_ip
            found = _by_name(public, ns, log) if public else _default(ns, log, version)
            return _with_public_ip(*found, public, log)
        except UsageError as error:
            raise UsageError(f"Failed to find any valid interface to use: {error}") from None
    failures = []
    for text, attempt in attempts:
        try:
            return _with_public_ip(*attempt(ns, log), options.public_ip, log)
        except UsageError as error:
            failures.append(f"Could not find valid interface matching {text}: {error}")
            log(failures[-1])
    raise UsageError(
        "Failed to find interface to use that matches the interfaces and/or regexes provided "
        f"({'; '.join(failures)})"
    )


def _with_public_ip(name: str, ip: int, public: str, log: Callable[[str], None]) -> Choice:
    log(f"Using interface with name {name} and address {format_ip(ip)}")
    if not public:
        log(f"Defaulting external address to interface address ({format_ip(ip)})")
        return Choice(name, ip, ip)
    if (public_ip := _address(public)) is None:
        raise UsageError(f"invalid public IP address: {public}")
    return Choice(name, ip, public_ip)


def _address(text: str) -> int | None:
    try:
        return parse_ip(text)
    except UsageError:
        return None


def _addresses(ns: NetNs) -> dict[str, list[int]]:
    """Return the usable addresses of each interface, in the kernel's order."""
    links = sorted(ns.links(), key=lambda link: link.index)
    found: dict[str, list[int]] = {link.name: [] for link in links}
    for each in ns.addrs():
        if each.ip >> 24 != 127:
            found[each.dev].append(each.ip)
    return found


def _first_address(name: str, ns: NetNs) -> tuple[str, int]:
    if not (addresses := _addresses(ns)[name]):
        raise UsageError(f"failed to find IPv4 address for interface {name}")
    return name, addresses[0]


def _default(ns: NetNs, log: Callable[[str], None], version: int) -> tuple[str, int]:
    log("Determining IP address of default interface")
    for route in ns.tables(version)["main"].at(Prefix(0 if version == 4 else V6, 0)):
        if name := route.nexthops[0].dev if route.nexthops else route.dev:
            if version == 6 and not _addresses(ns)[name]:
                # Leases are identified by an IPv4 address, also in a cluster without IPv4.
                return name, next(chain.from_iterable(_addresses(ns).values()), 0)
            return _first_address(name, ns)
    raise UsageError("failed to get default interface: Unable to find default route")


def _by_name(text: str, ns: NetNs, log: Callable[[str], None]) -> tuple[str, int]:
    interfaces = _addresses(ns)
    if (ip := _address(text)) is None:
        if text in interfaces:
            return _first_address(text, ns)
        reason = "route ip+net: no such network interface"
    else:
        log(f"Searching for interface using {text}")
        for name, addresses in interfaces.items():
            if ip in addresses:
                return name, ip
        reason = "No interface with given IP found"
    raise UsageError(f"error looking up interface {text}: {reason}")


def _by_pattern(text: str, ns: NetNs, log: Callable[[str], None]) -> tuple[str, int]:
    try:
        pattern = re.compile(text)
    except re.error as error:
        raise UsageError(f"could not compile the IP address regex '{text}': {error}") from None
    interfaces = _addresses(ns)
    for name, addresses in interfaces.items():
        for ip in addresses:
            if pattern.search(format_ip(ip)):
                return name, ip
    for name in filter(pattern.search, interfaces):
        return _first_address(name, ns)
    listed = (f"{name}:[{' '.join(map(format_ip, ips))}]" for name, ips in interfaces.items())
    raise UsageError(
        f"Could not match pattern {text} to any of the available network interfaces "
        f"({', '.join(listed)})"
    )


def _by_route(text: str, ns: NetNs, log: Callable[[str], None]) -> tuple[str, int]:
    log(f"Determining interface to use based on given ifcanreach: {text}")
    if (ip := _address(text)) is not None and (route := ns.route_output(ip)) and route.dev:
        source = ns.preferred_source(route, ip)
        if source in _addresses(ns)[route.dev]:
            assert source is not None
            return route.dev, source
    raise UsageError(f"failed to get ifcanreach based interface: couldn't lookup route to {text}")


def misconfigurations(
    config: NodeConfig, ns: NetNs, choice: Choice, options: IfaceOptions, ip6: int
) -> Iterator[Misconfiguration]:
    """Yield why other nodes may not reach the public address, or ``ip6`` if it is not 0."""
    devices, public_ip = devices_by_address(ns), choice.public_ip
    remove_public_ip = "Remove flanneld's --public-ip (network.publicIP in the cluster file)"
    if public_ip not in (choice.ip, *devices, *config.machine.addresses):
        yield Misconfiguration(
            "wrong-public-ip",
            f"flannel on {config.name} advertises the public address {format_ip(public_ip)}, which "
            "is on none of the node's interfaces, so other nodes send its pods' packets elsewhere.",
            f"{remove_public_ip}, or set it to {format_ip(choice.ip)}.",
        )
        return
    for version in config.families:
        ip = public_ip if version == 4 else ip6
        if not (ip and (wrong := wrong_interface(config.topology, config.name, ip, devices))):
            continue
        cause = wrong.describe("flannel", config.name, devices)
        if version == 4 and options.public_ip:
            remedy = f"{remove_public_ip}, or set it to the address of {wrong.better}."
            found = Misconfiguration(wrong.kind, cause, remedy)
        elif not wrong.chosen and _next_interface(options, ns, config) == wrong.better:
            remedy = "Restart flanneld, which then announces that address"
            found = Misconfiguration(wrong.kind, cause, remedy, command=_restart(config))
        else:
            routes = missing_routes(config.topology, config.name, ns)
            found = Misconfiguration(wrong.kind, cause, "")
            found = _with_selection(found, wrong.better, routes, config, options)
        yield found._replace(peers=wrong.peers, unless_routed_to=format_ip(ip))


def without_interface(config: NodeConfig, ns: NetNs, error: UsageError) -> Misconfiguration:
    """Describe a flanneld without options that cannot use the default route's interface."""
    cause = f"flannel on {config.name} takes the default route's interface, and fails: {error}."
    found, nic = Misconfiguration("wrong-interface", cause, ""), config.machine.nic.name
    routes = missing_routes(config.topology, config.name, ns)
    return _with_selection(found, nic, routes, config, DEFAULT_OPTIONS)


def _next_interface(options: IfaceOptions, ns: NetNs, config: NodeConfig) -> str:
    """Return the interface that flanneld would choose if it started now, or ""."""
    try:
        return choose(options, ns, lambda line: None, min(config.families)).name
    except UsageError:
        return ""


def _restart(config: NodeConfig) -> tuple[str, ...]:
    if not config.system_pods:
        return "podwire", "exec", config.name, "--", "systemctl", "restart", FLANNELD
    selectors = "-l", "app=flannel", "--field-selector", f"spec.nodeName={config.kubernetes_name}"
    return "kubectl", "-n", "kube-flannel", "delete", "pod", *selectors


def _with_selection(
    found: Misconfiguration,
    better: str,
    routes: Sequence[Sequence[str]],
    config: NodeConfig,
    options: IfaceOptions,
) -> Misconfiguration:
    """Add the remedy that selects an interface, after the commands for the ``routes`` it needs."""
    if not config.system_pods:
        return found._replace(
            remedy=f"Set network.iface to {better} in the cluster file (flanneld's --iface)."
        )
    kubectl = "kubectl", "-n", "kube-flannel"
    if options.names:
        also = f", and route the other machines' subnets through {better}" if routes else ""
        return found._replace(
            remedy=f"Pass --iface={better} to flanneld, in place of any other interface option"
            f"{also}",
            further_commands=[(*kubectl, "edit", "daemonset", "kube-flannel-ds")],
        )
    set_env = *kubectl, "set", "env", "daemonset/kube-flannel-ds", f"FLANNELD_IFACE={better}"
    if routes:
        return found._replace(
            remedy=f"Route the other machines' subnets through {better}, and select that interface",
            command=routes[0],
            further_commands=(*routes[1:], set_env),
        )
    # Without ``command``, undoing an edit of the DaemonSet is preferred if that is enough.
    remedy = "Select the interface, as --iface does"
    return found._replace(remedy=remedy, further_commands=[set_env])
