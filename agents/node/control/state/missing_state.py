"""Compares what daemons want with a network namespace, which it only reads."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final, cast

from podwire.agents.node.control.state.missing_routes import (
    Difference,
    replace_command,
    route_differences,
)
from podwire.emulator.host.control.wants import one_command
from podwire.emulator.net.addr import format_ip, format_mac, ip_version
from podwire.emulator.net.stack.devices.tunnel import Vxlan

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from podwire.emulator.host.control.node_state import Mismatch
    from podwire.emulator.host.control.wants import WantedChain, WantedDevice, Wants
    from podwire.emulator.net.stack.netfilter.rules import Chain
    from podwire.emulator.net.stack.netns import NetNs

MAX_NAMED_CHAINS: Final = 3
# A daemon that has lost more routes is restarted instead.
MAX_RESTORED_ROUTES: Final = 4
NO_IPV6: Final = "that removes IPv6 addresses and routes"


def mismatches(
    ns: NetNs,
    all_wants: Sequence[Wants],
    name_of: Callable[[int], str],
    everything: Sequence[Wants],
) -> list[Mismatch]:
    """Return what is missing or different; ``name_of`` names the machine with an address.

    A repair also restores what went with a device, of ``everything`` that is wanted.
    """
    # Entries that went with one of these devices are not reported separately.
    lost = {
        device.name
        for wants in all_wants
        for device in wants.devices
        if device.name not in ns.devices or not ns.devices[device.name].up
    }
    needs_ipv6 = any(each.route.dst.version == 6 for wants in all_wants for each in wants.routes)
    lost |= {name for name, each in ns.devices.items() if needs_ipv6 and not each.has_ipv6}
    found: list[tuple[str, Difference]] = []
    for wants in all_wants:
        for differences in (
            *(_device(ns, wants, device, lost, everything) for device in wants.devices),
            _sysctls(ns, wants),
            _vteps(ns, wants, lost),
            _iptables(ns, wants),
            _nftables(ns, wants),
        ):
            found += [(wants.daemon, each._replace(affects=wants.affects)) for each in differences]
    found += route_differences(ns, all_wants, lost)
    return [as_mismatch(who, each, name_of(each.peer) if each.peer else "") for who, each in found]


def as_mismatch(daemon: str, difference: Difference, peer: str) -> Mismatch:
    """Return a difference as plain values."""
    pod = format_ip(difference.pod) if difference.pod else ""
    fields = {**difference._asdict(), "daemon": daemon, "peer": peer, "pod": pod}
    return cast("Mismatch", fields)


def restoring(ns: NetNs, everything: Sequence[Wants], *names: str) -> list[str]:
    """Return the commands that give working devices their lost addresses and routes again."""
    commands = []
    for device in (each for wants in everything for each in wants.devices if each.name in names):
        for ip, length in device.addresses:
            held = ns.layer(ip).addressing.of(device.name)
            if all((each.ip, each.length) != (ip, length) for each in held):
                line = f"ip addr replace {format_ip(ip)}/{length} dev {shlex.quote(device.name)}"
                commands.append(f"{line} nodad" if ip_version(ip) == 6 else line)
    for wants in everything:
        routes = (each.route for each in wants.routes if not each.problem)
        lost = [
            each
            for each in routes
            if each.protocol != "kernel"
            and (not wants.restart or any(map(each.uses, names)))
            and not ns.layer(each.dst.network).main.at(each.dst)
        ]
        # A gateway needs the routes without one.
        lines = [*map(replace_command, sorted(lost, key=lambda each: bool(each.gateway)))]
        has_neighbours = any(each.device in names for each in wants.vteps)
        is_much = len(lines) > MAX_RESTORED_ROUTES or not all(lines) or (lines and has_neighbours)
        commands += [wants.restart] if wants.restart and is_much else filter(None, lines)
    return [*dict.fromkeys(commands)]


def _device(
    ns: NetNs, wants: Wants, wanted: WantedDevice, lost: set[str], everything: Sequence[Wants]
) -> Iterator[Difference]:
    name = wanted.name
    change = f"ip link set {shlex.quote(name)}"

    def differs(aspect: str, should: str, found: str, repair: str) -> Difference:
        return Difference(
            "device", name, should, found, repair, aspect=aspect, pod=wanted.pod, device=name
        )

    if name not in ns.devices:
        yield differs("missing", name, "", "" if wanted.pod else wanted.create or wants.restart)
        return
    link = ns.link(name)
    if all(wanted.vxlan) and (link.vni, link.port) != wanted.vxlan:
        texts = (f"VNI {vni} on UDP {port}" for vni, port in (wanted.vxlan, (link.vni, link.port)))
        should, found = texts
        repair = one_command(f"ip link del {shlex.quote(name)}", wants.restart)
        lost.add(name)
        yield Difference("tunnel", name, should, found, repair, device=name)
        return
    if not link.up:
        # Its routes were deleted when it went down.
        has_routes = wants.restart and not wanted.pod
        repair = one_command(f"{change} up", *restoring(ns, everything, name))
        yield differs("down", "up", "down", wants.restart if has_routes else repair)
    if wanted.mac and link.mac != wanted.mac:
        mac = format_mac(wanted.mac)
        # A new MAC address flushes the device's neighbours, which only the daemon can restore.
        repair = wants.restart if wants.vteps else f"{change} address {mac}"
        yield differs("mac", mac, format_mac(link.mac), repair)
    if wanted.mtu and link.mtu != wanted.mtu:
        # Below 1,280 bytes, a device loses its IPv6 addresses and routes.
        # A bridge follows the MTU of its ports.
        carrier = link.master or name
        is_disabled = ns.kernel.ipv6 and link.up and not ns.devices[carrier].has_ipv6
        gone = restoring(ns, everything, carrier) if is_disabled else []
        repair = one_command(f"{change} mtu {wanted.mtu}", *gone)
        mtu = differs("mtu", str(wanted.mtu), str(link.mtu), repair)
        mtu = mtu._replace(reason=NO_IPV6, device=carrier, pod=0) if gone else mtu
        if isinstance(device := ns.devices[name], Vxlan) and wanted.mtu > device.mtu_limit():
            reason = f"the MTU of {device.lower} allows at most {device.mtu_limit()}"
            mtu = mtu._replace(repair="", reason=reason)
        yield mtu
    if wanted.master and wanted.master not in lost:
        hairpin = [shlex.join(("brctl", "hairpin", wanted.master, name, "on"))] * wanted.hairpin
        if link.master != wanted.master:
            repair = one_command(f"{change} master {shlex.quote(wanted.master)}", *hairpin)
            yield differs("master", wanted.master, link.master, repair)
        elif hairpin and not link.hairpin:
            yield differs("hairpin", "hairpin on", "hairpin off", hairpin[0])
    for ip, length in wanted.addresses:
        held = [(each.ip, each.length) for each in ns.layer(ip).addressing.of(name)]
        if (
            (ip, length) not in held
            and link.up
            and (ip_version(ip) == 4 or ns.devices[name].has_ipv6)
        ):
            address = f"{format_ip(ip)}/{length}"
            found = ", ".join(f"{format_ip(other)}/{bits}" for other, bits in held)
            # A device loses its routes with its last address.
            repair = wants.restart if wants.vteps else one_command(*restoring(ns, everything, name))
            lost.add(name)
            yield Difference("address", name, address, found, repair, device=name)


def _sysctls(ns: NetNs, wants: Wants) -> Iterator[Difference]:
    for name, value in wants.sysctls:
        found = ns.sysctl.read(name, ns.devices)
        if found is not None and found != value:
            device = next((each for each in name.split(".")[3:-1] if each in ns.devices), "")
            repair = f"sysctl -w {shlex.quote(name)}={value}"
            yield Difference("sysctl", name, str(value), str(found), repair, device=device)


def _vteps(ns: NetNs, wants: Wants, lost: set[str]) -> Iterator[Difference]:
    for device, ip, mac, peer in wants.vteps:
        if device in lost:
            continue
        link = ns.devices.get(device)
        if (other := None if link is None else ns.neigh.resolved(link, ip)) != mac:
            address, text = format_ip(ip), format_mac(mac)
            repair = (
                f"ip neigh replace {address} lladdr {text} dev {shlex.quote(device)} nud permanent"
            )
            found = format_mac(other) if other else ""
            yield Difference("neighbour", address, text, found, repair, peer, device=device)
        entry = link.fdb.entries.get(mac) if isinstance(link, Vxlan) else None
        if (dst := None if entry is None else (entry.dst, *entry.more)[-1]) != peer:
            address, text = format_ip(peer), format_mac(mac)
            repair = f"bridge fdb replace {text} dev {shlex.quote(device)} dst {address}"
            yield Difference(
                "fdb", text, address, format_ip(dst) if dst else "", repair, peer, device=device
            )


def _iptables(ns: NetNs, wants: Wants) -> Iterator[Difference]:
    """One difference for each table in which rules are missing, and for each unwanted rule."""
    damaged: dict[str, list[WantedChain]] = {}
    for chain in wants.chains:
        table = chain.table if chain.version == 4 else f"{chain.table} (ip6tables)"
        if not _is_complete(ns, chain):
            damaged.setdefault(table, []).append(chain)
            continue
        for text in chain.unwanted:
            if any(text in rule.spec.save() for rule in _chains(ns, chain)[chain.name].rules):
                found = f"'{text}' in {chain.name}"
                yield Difference("rules", table, "", found, wants.restart, pod=wants.pod)
    for table, chains in damaged.items():
        names = [*dict.fromkeys(chain.name for chain in chains)]
        text = ", ".join(names[:MAX_NAMED_CHAINS])
        if len(names) > MAX_NAMED_CHAINS:
            text += f" and {len(names) - MAX_NAMED_CHAINS} more chains"
        wanted, reason = f"rules in {text}", chains[0].problem
        yield Difference("rules", table, wanted, "", wants.restart, pod=wants.pod, reason=reason)


def _chains(ns: NetNs, wanted: WantedChain) -> Mapping[str, Chain]:
    """Return the chains of a wanted chain's table."""
    # Reading ``tables`` or ``chains`` would write the rules that kube-proxy has postponed.
    table = ns.netfilter.of(wanted.version).made_tables.get(wanted.table)
    return {} if table is None else table.present


def _is_complete(ns: NetNs, wanted: WantedChain) -> bool:
    chains = _chains(ns, wanted)
    if wanted.prefixes:
        sizes = (chain.size for name, chain in chains.items() if name.startswith(wanted.prefixes))
        return sum(sizes) >= wanted.size
    chain = chains.get(wanted.name)
    if chain is None or chain.size < wanted.size:
        return False
    saved = [rule.spec.save() for rule in chain.rules] if wanted.texts else ()
    return all(any(text in rule for rule in saved) for text in wanted.texts)


def _nftables(ns: NetNs, wants: Wants) -> Iterator[Difference]:
    for name in wants.nftables:
        # As for nft, a name without a family is IPv4's.
        ruleset = ns.netfilter.of(6 if name.startswith("ip6 ") else 4).nftables
        table = None if ruleset is None else ruleset.tables.get(name.removeprefix("ip6 "))
        if table is None or table.foreign_changes:
            yield Difference("rules", name, "nftables rules", "", wants.restart)
