"""Applies ``podwire cut`` to the wire of one node.

The cuts are in a file of the cluster's directory, so that they hold from a node's first packet,
also after a restart.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.agents.node.core.cuts import ELSEWHERE, Cut, impairment_between, parse_cuts, pod_faults
from podwire.agents.node.program_faults import ProgramFaults
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.net.aio.stack_servers import Server, ServerNetwork
from podwire.emulator.net.stack.devices.link_impairments import LinkImpairments
from podwire.emulator.net.stack.devices.pod_impairments import PodImpairments

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from podwire.agents.node.config import NodeConfig
    from podwire.agents.node.gateway.stack import GatewayStack
    from podwire.agents.node.underlay_map import UnderlayEntry
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.faults import Impairment
    from podwire.emulator.net.stack.devices.underlay import Underlay


class Links:
    """The links between a node and all other machines."""

    def __init__(
        self, config: NodeConfig, env: RoleEnv, eth0: Underlay, outside: GatewayStack
    ) -> None:
        self._own = config.name
        self._own_ip = config.ip
        # The API server and etcd have no names in DNS: a pod must not take them for its Services.
        self._servers = {relay.name for relay in config.relays}
        self._file = config.cuts_file
        self._env = env
        self._eth0 = eth0
        self._outside = outside
        self._machines = {relay.ip: relay.name for relay in config.relays}
        machines = (*config.nodes, *config.machines)
        self._machines |= {node.ip_number: node.name for node in machines}
        # Between machines, and between pods.
        self._cuts: tuple[Cut, ...] = ()
        self._pod_cuts: tuple[Cut, ...] = ()
        self.programs = ProgramFaults(config.name)
        # Called when links were cut or healed.
        self.on_change: list[Callable[[], None]] = []

    def incoming(self, ip: int) -> Impairment | None:
        """The loss of packets that come from a machine."""
        return impairment_between(self._cuts, self._machines.get(ip, ELSEWHERE), self._own)

    def outgoing(self, ip: int) -> Impairment | None:
        """The loss of packets to a machine."""
        return impairment_between(self._cuts, self._own, self._machines.get(ip, ELSEWHERE))

    def are_broken(self, ip: int) -> bool:
        """True if packets to or from a machine get lost."""
        return bool(self._cuts) and (self.incoming(ip) or self.outgoing(ip)) is not None

    def faults(self) -> dict[str, Impairment]:
        """The worse of both directions of each link that is not whole, by the machine's address."""
        found = {}
        for ip in self._machines if self._cuts else ():
            suffered = [each for each in (self.incoming(ip), self.outgoing(ip)) if each is not None]
            if suffered:
                found[format_ip(ip)] = max(suffered, key=lambda each: each.loss)
        return found

    def address_of(self, name: str) -> str:
        """A machine's address; "" if it is not known."""
        return next((format_ip(ip) for ip, each in self._machines.items() if each == name), "")

    def node_address(self, name: str) -> str:
        """The address of this node or another machine, but not of a server; "" if there is none."""
        if name == self._own:
            return format_ip(self._own_ip)
        return "" if name in self._servers else self.address_of(name)

    async def until_whole(self, ip: int) -> None:
        """Wait while no packet passes between this node and a machine, in one of the directions."""
        while self._cuts and any(
            loss is not None and loss.loss == 100 for loss in (self.incoming(ip), self.outgoing(ip))
        ):
            changed = asyncio.Event()
            self.on_change.append(changed.set)
            try:
                await changed.wait()
            finally:
                self.on_change.remove(changed.set)

    def lose_next(self, ip: int) -> bool:
        """True if a packet that is sent now to a machine gets lost."""
        loss = self.outgoing(ip) if self._cuts else None
        return loss is not None and self._env.rng.random() * 100 < loss.loss

    def read(self) -> None:
        """Read the file again and apply it."""
        cuts: tuple[Cut, ...] = ()
        if self._file is not None:
            try:
                cuts = parse_cuts(self._file.read_text())
            except FileNotFoundError:
                pass
            except (OSError, UsageError) as error:
                self._env.log.error("%s: %s; no link is cut", self._file, error)
        self._read_pod_cuts(tuple(cut for cut in cuts if cut.pods))
        self.programs.apply(cuts)
        cuts = tuple(cut for cut in cuts if not (cut.pods or cut.program))
        for cut in (*cuts, *self._cuts):
            if (cut in cuts) != (cut in self._cuts) and any(
                cut.affects(*link) for link in self._all_links()
            ):
                fault = "link cut" if cut.loss == 100 else "link impaired"
                self._env.log_event(fault if cut in cuts else "link healed", cut.link)
        if cuts != self._cuts:
            self._cuts = cuts
            self._changed()

    def _read_pod_cuts(self, cuts: tuple[Cut, ...]) -> None:
        if cuts != self._pod_cuts:
            self._pod_cuts = cuts
            kernel = self._eth0.ns.kernel
            kernel.pod_impairments = PodImpairments(kernel, pod_faults(cuts)) if cuts else None
            kernel.invalidate_flows()

    def add_nodes(self, entries: Iterable[UnderlayEntry]) -> None:
        """Learn the names of nodes, which may not be in the cluster file."""
        new: dict[int, str] = {parse_ip(entry.ip): entry.name for entry in entries}
        if not new.items() <= self._machines.items():
            self._machines |= new
            if self._cuts:
                self._changed()

    def _all_links(self) -> Iterator[tuple[str, str]]:
        """From and to this node, by the names of both ends."""
        for name in (*self._machines.values(), ELSEWHERE):
            if name != self._own:
                yield from ((self._own, name), (name, self._own))

    def _apply(self) -> None:
        cuts, own, machines = self._cuts, self._own, self._machines
        if not cuts:
            self._eth0.impairments = self._outside.device.impairments = None
            return
        self._eth0.impairments = LinkImpairments(
            {ip: impairment_between(cuts, own, name) for ip, name in machines.items()},
            impairment_between(cuts, own, ELSEWHERE),
            self._env.rng,
            gateway=self._outside.own_addresses,
            answers={ip: impairment_between(cuts, name, own) for ip, name in machines.items()},
        )
        # Packets of other nodes get lost there; here, those of machines without a kernel.
        self._outside.device.impairments = LinkImpairments(
            {ip: impairment_between(cuts, name, own) for ip, name in machines.items()},
            impairment_between(cuts, ELSEWHERE, own),
            self._env.rng,
            incoming=True,
        )

    def _changed(self) -> None:
        self._apply()
        for call in list(self.on_change):
            call()


def server_network(config: NodeConfig, network: StackNetwork, links: Links) -> ServerNetwork:
    """The network for clients of the API server and etcd."""
    servers = [
        Server(relay.host, relay.host_port, format_ip(relay.ip), relay.port, relay.socket)
        for relay in config.relays
    ]
    return ServerNetwork(
        network,
        servers,
        lambda ip: config.emulates_control or links.are_broken(parse_ip(ip)),
    )
