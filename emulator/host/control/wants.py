"""What a node's daemons want in its kernel, as plain values; ``inspect`` compares them with it."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.host.control.node_state import (
        AddressRouting,
        Session,
        SharedSettings,
        Tunnel,
    )
    from podwire.emulator.net.stack.ip.fib import Route
    from podwire.emulator.net.stack.ip.rules import Rule

FORWARDING: Final = ("net.ipv4.ip_forward", 1)
# The error of a session that the user has disabled.
DISABLED: Final = "disabled with birdc"
# The ``Wants.affects`` of state that only packets for the nodes' own addresses need.
NODE_ADDRESSES: Final = "node-addresses"
# Those of the rules that CNI plugins write for one pod's host ports, and for its outgoing packets.
HOST_PORTS: Final = "host-ports"
EGRESS: Final = "egress"
# Replies between two pods on one bridge must pass NAT too.
BRIDGE_FILTERING: Final = ("net.bridge.bridge-nf-call-iptables", 1)
# The same by IP version.
FORWARDING_OF: Final = {4: FORWARDING, 6: ("net.ipv6.conf.all.forwarding", 1)}
BRIDGE_FILTERING_OF: Final = {4: BRIDGE_FILTERING, 6: ("net.bridge.bridge-nf-call-ip6tables", 1)}


class WantedDevice(NamedTuple):
    """A device that is up; empty fields are not compared.

    ``addresses`` have their prefix lengths.  ``pod`` is the address of the pod behind it.
    ``create`` replaces ``Wants.restart`` as the repair of a missing device.  ``vxlan`` is a VXLAN
    device's VNI and UDP port.
    """

    name: str
    mtu: int = 0
    mac: bytes = b""
    addresses: Sequence[tuple[int, int]] = ()
    master: str = ""
    hairpin: bool = False
    pod: int = 0
    create: str = ""
    vxlan: tuple[int, int] = (0, 0)


class WantedRoute(NamedTuple):
    """A route to the node at ``peer`` or its pods, or to the local ``pod``.

    ``problem`` is the reason why the daemon cannot install it.
    """

    route: Route
    peer: int = 0
    pod: int = 0
    problem: str = ""


class WantedRule(NamedTuple):
    """A routing rule of an IP version."""

    rule: Rule
    version: int = 4


class WantedVtep(NamedTuple):
    """The neighbor and forwarding entries for the VXLAN device of the node at ``peer``."""

    device: str
    ip: int
    mac: bytes
    peer: int


class WantedChain(NamedTuple):
    """An iptables chain with at least ``size`` rules, and with a rule for each of ``texts``.

    A text is part of a rule as ``iptables-save`` prints it.  With ``prefixes``, ``size`` is the
    total of all chains whose names start with one of them.  With ``version`` 6, it is in ip6tables.
    It has no rule with one of the texts in ``unwanted``.  ``problem`` is the reason why it was not
    installed.
    """

    table: str
    name: str
    size: int = 0
    texts: Sequence[str] = ()
    prefixes: tuple[str, ...] = ()
    version: int = 4
    unwanted: Sequence[str] = ()
    problem: str = ""


class Wants(NamedTuple):
    """What one daemon wants, and its sessions.

    ``restart`` is the command that makes it program everything again.  ``tunnels`` are only those
    that do not follow from ``routes``, which are in the main table.  ``policy_routes`` are in the
    tables that ``rules`` select.  ``affects`` is the traffic that needs all this, if not the pods'.

    ``pod`` is the address of the pod for which a CNI plugin has written ``chains``.  Only a new pod
    gets them again, so ``restart`` is then what must be done before, if anything.
    """

    daemon: str
    restart: str = ""
    devices: Sequence[WantedDevice] = ()
    routes: Sequence[WantedRoute] = ()
    vteps: Sequence[WantedVtep] = ()
    sysctls: Sequence[tuple[str, int]] = ()
    chains: Sequence[WantedChain] = ()
    nftables: Sequence[str] = ()
    sessions: Sequence[Session] = ()
    tunnels: Sequence[Tunnel] = ()
    shared: SharedSettings | None = None
    policy_routes: Sequence[WantedRoute] = ()
    rules: Sequence[WantedRule] = ()
    affects: str = ""
    address_routing: AddressRouting | None = None
    pod: int = 0


def restart_command(unit: str) -> str:
    """The command that restarts a daemon, or starts a stopped one."""
    return f"systemctl restart {unit}"


def one_command(*commands: str) -> str:
    """Join commands into one that can follow ``podwire exec NODE --``."""
    return commands[0] if len(commands) == 1 else f"sh -c {shlex.quote(' && '.join(commands))}"


def session(
    daemon: str,
    protocol: str,
    address: str,
    state: str,
    *,
    up: bool,
    peer: str = "",
    error: str = "",
    timer: tuple[str, float] = ("", 0.0),
    silent_for_s: float = 0.0,
) -> Session:
    """Build a session; ``timer`` is a name and the seconds left.  The node fills in ``peer``."""
    return {
        "daemon": daemon,
        "protocol": protocol,
        "peer": peer,
        "address": address,
        "up": up,
        "state": state,
        "error": error,
        "timer": timer[0],
        "expires_in_s": max(timer[1], 0.0),
        "silent_for_s": max(silent_for_s, 0.0),
    }
