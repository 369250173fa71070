"""What a node runs on: an OS process, or a simulated host in virtual time.

The node is the same on both.  Its clock, randomness and host sockets come from its ``RoleEnv``;
a ``Platform`` provides the rest: the link transport, the control channel and the way to exit.
"""

from __future__ import annotations

import os
import signal
from typing import TYPE_CHECKING, Protocol

from podwire.agents.node_base.underlay_map import UnderlayMap
from podwire.emulator.base.notices import ETCD
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.net.topology import MTU
from podwire.emulator.net.udp.real_mtu import real_mtu
from podwire.emulator.net.udp.underlay import UnderlayDriver
from podwire.etcd.client import EtcdClient

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.node.startup_barrier import StartupBarrier
    from podwire.agents.node_base.underlay_map import OnChange, UnderlayEntry
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.transport import ControlTransport
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.aio.kernel_driver import TimedKernel
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.link import Address, LinkDevice, LinkTransport


class Platform(Protocol):
    """The host of one node."""

    # The largest packet that the link transport carries unfragmented.
    mtu: int
    control: ControlTransport

    def link(
        self,
        kernel: TimedKernel,
        device: LinkDevice,
        on_unknown_source: Callable[[Address, bytes], None],
        ports: tuple[int, int],
    ) -> LinkTransport:
        """Create a transport to the other machines, with this VXLAN port and raw IP tunnel port."""

    async def find_peers(
        self, own: UnderlayEntry, report: OnChange, barrier: StartupBarrier
    ) -> None:
        """Advertise the node's underlay address, and report those of the other machines."""

    def daemon_sockets(self, network: StackNetwork) -> StackNetwork:
        """Return the sockets of the pod network's daemons, given those of the node's kernel."""

    def halt(self) -> None:
        """Stop the node immediately, without any cleanup that other machines could observe."""


class ProcessPlatform:
    """An OS process: UDP sockets, a unix control socket, and peer discovery through etcd."""

    control = UNIX_SOCKETS

    def __init__(self, config: NodeConfig, env: RoleEnv) -> None:
        self._config = config
        self._env = env
        self.mtu = real_mtu(config.host) or MTU

    def link(
        self,
        kernel: TimedKernel,
        device: LinkDevice,
        on_unknown_source: Callable[[Address, bytes], None],
        ports: tuple[int, int],
    ) -> LinkTransport:
        """See ``Platform``."""
        config = self._config
        return UnderlayDriver(
            kernel,
            device,
            config.host,
            vxlan_port=ports[0],
            carrier_port=ports[1],
            shared_host=config.shared_host,
            on_unknown_source=on_unknown_source,
            shares_ports=bool(config.cluster_range),
            guard=self._env.guard,
            is_node=config.is_node,
            is_local_peer=config.runs_same_release if config.has_local_peers else None,
        )

    async def find_peers(
        self, own: UnderlayEntry, report: OnChange, barrier: StartupBarrier
    ) -> None:
        """See ``Platform``.  The requests use the host's network, so link faults do not apply."""
        config, env = self._config, self._env
        # A stale entry would disconnect the neighbor that has its socket now.
        planned = (*config.nodes, *config.machines) if config.topology.is_routed else ()
        async with EtcdClient(
            config.etcd_endpoints, access=config.etcd_access, rng=env.rng, notices=env.server(ETCD)
        ) as client:
            await UnderlayMap(
                client,
                own,
                report,
                env.log,
                barrier.reading_nodes,
                in_large_cluster=env.gathers,
                planned=planned,
            ).run()

    def daemon_sockets(self, network: StackNetwork) -> StackNetwork:
        """See ``Platform``."""
        return network

    def halt(self) -> None:
        """See ``Platform``."""
        self._env.before_halt()
        os.kill(os.getpid(), signal.SIGKILL)
