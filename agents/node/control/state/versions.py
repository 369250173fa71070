"""Selects the part of a daemon's declaration that concerns one IP version."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.host.control.wants import BRIDGE_FILTERING, BRIDGE_FILTERING_OF, FORWARDING
from podwire.emulator.net.addr import ip_version

if TYPE_CHECKING:
    from podwire.emulator.host.control.node_state import Session
    from podwire.emulator.host.control.wants import WantedDevice, Wants


def wants_of_version(wants: Wants, version: int) -> Wants:
    """Leave out what only the other version needs."""
    devices = (_device(each, version) for each in wants.devices)
    return wants._replace(
        devices=[*filter(None, devices)],
        routes=[each for each in wants.routes if each.route.dst.version == version],
        policy_routes=[each for each in wants.policy_routes if each.route.dst.version == version],
        rules=[each for each in wants.rules if each.version == version],
        vteps=[each for each in wants.vteps if ip_version(each.ip) == version],
        sysctls=[each for each in wants.sysctls if version_of_sysctl(each[0]) in (0, version)],
        chains=[each for each in wants.chains if each.version == version],
        nftables=[each for each in wants.nftables if each.startswith("ip6 ") == (version == 6)],
        sessions=[each for each in wants.sessions if _serves(each, version)],
    )


def _device(device: WantedDevice, version: int) -> WantedDevice | None:
    own = [each for each in device.addresses if ip_version(each[0]) == version]
    return device._replace(addresses=own) if own or not device.addresses else None


def version_of_sysctl(name: str) -> int:
    """Return the IP version that a setting affects; 0 for both."""
    if name.startswith("net.ipv6.") or name == BRIDGE_FILTERING_OF[6][0]:
        return 6
    is_of_ipv4 = name.startswith(("net.ipv4.conf.", "net.ipv4.neigh.", "net.ipv4.icmp_"))
    return 4 if is_of_ipv4 or name in (FORWARDING[0], BRIDGE_FILTERING[0]) else 0


def _serves(session: Session, version: int) -> bool:
    """BGP and BFD have a session for each version; the other protocols serve both over IPv4."""
    return session["protocol"] not in ("BGP", "BFD") or (":" in session["address"]) == (
        version == 6
    )
