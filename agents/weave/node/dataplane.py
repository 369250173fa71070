"""Programs a node's kernel: the bridge of all pods, its address, and NAT."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.weave.settings import WEAVE
from podwire.emulator.host.control.wants import (
    BRIDGE_FILTERING,
    FORWARDING,
    WantedChain,
    WantedDevice,
    WantedRoute,
    Wants,
    restart_command,
)
from podwire.emulator.net.addr import Prefix, format_mac
from podwire.emulator.net.stack.devices.tap import Tap
from podwire.emulator.net.stack.ip.fib import Route
from podwire.emulator.net.stack.netfilter.iptables.programs import run_iptables

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.weave.core.ipam.messages import AddressRange
    from podwire.agents.weave.core.ipam.storage import Address
    from podwire.emulator.net.stack.netns import NetNs

BRIDGE: Final = "weave"
# The set of this node's ranges; external traffic to them keeps its source address.
NO_MASQUERADE: Final = "weaver-no-masq-local"
_JUMP: Final = "-A POSTROUTING -j WEAVE\n"
_NAT: Final = """*nat
:WEAVE - [0:0]
-A WEAVE -m set --match-set weaver-no-masq-local dst -m comment --comment \
"Prevent SNAT to locally running containers" -j RETURN
-A WEAVE -s {pods} -d 224.0.0.0/4 -j RETURN
-A WEAVE -d {pods} ! -s {pods} -j MASQUERADE
-A WEAVE -s {pods} ! -d {pods} -j MASQUERADE
COMMIT
"""


class Dataplane:
    """The part of the kernel that belongs to Weave."""

    def __init__(self, linux: NetNs, pods: Prefix, mac: bytes, mtu: int) -> None:
        """``linux`` is the node's root namespace; ``pods`` is the range of all addresses."""
        self.mtu = mtu
        self._linux = linux
        self._pods = pods
        self._ranges: list[AddressRange] = []
        self._has_nat = False
        # The bridge is created with this MAC address.
        self.peer_name = mac
        # The first address of the bridge, unless it is hidden.
        self._exposed: Address | None = None
        linux.sysctl["net.ipv4.ip_forward"] = 1

    def start(self) -> None:
        """Create the bridge and the set if they are missing; ``expose`` then rewrites the rules."""
        linux = self._linux
        self._ranges, self._has_nat, self._exposed = [], False, None
        if not self._exists(BRIDGE):
            linux.link_add(BRIDGE, "bridge", mac=self.peer_name, mtu=self.mtu)
        linux.link_set(BRIDGE, up=True)
        if linux.netfilter.sets.find(NO_MASQUERADE) is None:
            linux.netfilter.sets.create(NO_MASQUERADE, "hash:net")

    def _exists(self, name: str) -> bool:
        return any(link.name == name for link in self._linux.links())

    def add_port(self, name: str) -> Tap:
        """Add a TAP port to the bridge, for the router."""
        if self._exists(name):
            self._linux.link_del(name)
        self._linux.link_add(name, "tap", mtu=self.mtu)
        self._linux.link_set(name, master=BRIDGE, up=True)
        device = self._linux.device(name)
        assert isinstance(device, Tap)
        return device

    @property
    def addresses(self) -> list[int]:
        """The bridge's addresses."""
        return [address.ip for address in self._linux.addrs() if address.dev == BRIDGE]

    @property
    def mac(self) -> str:
        """The bridge's MAC address."""
        return format_mac(self._linux.link(BRIDGE).mac)

    def expose(self, address: Address, *, skip_nat: bool = False) -> None:
        """Give the bridge an address, through which the node and its pods reach each other."""
        self._exposed = self._exposed or address
        if address.ip not in self.addresses:
            subnet = Prefix.of(*address)
            self._linux.addr_add(BRIDGE, *address, broadcast=subnet.broadcast)
        if not skip_nat and not self._has_nat:
            self._has_nat = True
            netfilter = self._linux.netfilter
            netfilter.restore(_NAT.format(pods=self._pods))
            if _JUMP not in run_iptables(netfilter, ["-t", "nat", "-S", "POSTROUTING"]).stdout:
                netfilter.restore(f"*nat\n{_JUMP}COMMIT\n")

    def hide(self) -> None:
        """Take the bridge's addresses away."""
        self._exposed = None
        # The first address of a subnet takes the others with it.
        for address in reversed(self._linux.addrs()):
            if address.dev == BRIDGE:
                self._linux.addr_del(BRIDGE, address.ip, address.length)

    def wants(self, port: str) -> Wants:
        """The bridge with the router's ``port``, its route and NAT."""
        routes, chains, addresses = [], [], []
        if self._exposed is not None:
            addresses = [(self._exposed.ip, self._exposed.length)]
            routes = [WantedRoute(Route(Prefix.of(*self._exposed), BRIDGE, protocol="kernel"))]
        if self._has_nat:
            chains = [
                WantedChain("nat", "WEAVE", _NAT.count("-A WEAVE")),
                WantedChain("nat", "POSTROUTING", texts=["-j WEAVE"]),
            ]
        return Wants(
            WEAVE,
            restart_command(WEAVE),
            [
                WantedDevice(BRIDGE, addresses=addresses),
                WantedDevice(port, self.mtu, master=BRIDGE),
            ],
            routes,
            sysctls=[FORWARDING, BRIDGE_FILTERING],
            chains=chains,
        )

    def set_own_ranges(self, ranges: Iterable[AddressRange]) -> None:
        """Set the ranges that this node gives addresses of."""
        wanted = [*ranges]
        if wanted != self._ranges:
            self._ranges = wanted
            prefixes = [str(prefix) for part in wanted for prefix in to_prefixes(part)]
            self._linux.netfilter.sets.replace(NO_MASQUERADE, tuple(prefixes))


def to_prefixes(part: AddressRange) -> list[Prefix]:
    """The fewest prefixes that make up a range."""
    found = []
    start, end = part
    while start < end:
        # The largest block that begins here and fits.
        size = min(start & -start or 1 << 32, 1 << (end - start).bit_length() - 1)
        found.append(Prefix(start, 33 - size.bit_length()))
        start += size
    return found
