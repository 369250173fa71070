"""Simulated hosts that run one component each, as the processes of a supervisor do."""

from __future__ import annotations

import asyncio
import collections
import dataclasses
import functools
import itertools
from typing import TYPE_CHECKING, Any

from podwire.agents.node.daemon import Node
from podwire.cluster.components import etcd
from podwire.cluster.faults.stores import MemoryStore
from podwire.cluster.virtual.sockets import SimGuard
from podwire.emulator.base.error_location import describe_exception
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.warning_filters import cluster_filters
from podwire.emulator.host.control.in_process import InProcess
from podwire.emulator.net.addr import format_ip
from podwire.emulator.net.faults import KUBELET
from podwire.emulator.net.sim.direct import DirectNetwork
from podwire.emulator.net.sim.segment import Segment, SimTransport
from podwire.emulator.net.topology import MTU

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Coroutine, Iterator

    from podwire.agents.node.startup_barrier import StartupBarrier
    from podwire.agents.node_base.underlay_map import OnChange, UnderlayEntry
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.control.fault_tallies import NodeTallies, Watches
    from podwire.emulator.host.control.transport import ControlTransport
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.aio.kernel_driver import TimedKernel
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.link import Address, LinkDevice, LinkTransport
    from podwire.emulator.net.sim.world import World

    Run = Callable[[RoleEnv], Coroutine[Any, Any, None]]


class SharedInfrastructure:
    """What the hosts of one cluster share: link layer, control channel, peers and faults.

    The daemons' sockets between the emulated addresses in ``direct`` bypass the emulated kernels.
    """

    def __init__(self, world: World, direct: Collection[str] = ()) -> None:
        self.world = world
        self.direct = direct
        # If false, each node leaves the shortcut as it boots; see ``emulator.net.aio.shortcut``.
        self.has_shortcut = True
        self.segment = Segment(world)
        self.control = InProcess()
        self.faults = MemoryStore(self.control)
        # Called when a component starts, becomes ready or stops.
        self.on_change: Callable[[], None] = lambda: None
        # Numbers the starts by name, so that a node never repeats its namesake's random numbers.
        self.starts: dict[str, Iterator[int]] = collections.defaultdict(itertools.count)
        # The machines that have started, in that order.  The list grows; a removal replaces it.
        self._peers: list[UnderlayEntry] = []
        self._peers_changed = asyncio.Event()

    async def follow_peers(self, own: UnderlayEntry, report: OnChange) -> None:
        """Add a machine, and report the others to it until cancelled."""
        if all(peer.name != own.name for peer in self._peers):
            self._peers.append(own)
            self._notify_followers()
        peers, reported = self._peers, 0
        while True:
            changed = self._peers_changed
            if peers is self._peers:
                new, removed = peers[reported:], []
            else:
                before, now = {*peers[:reported]}, {*self._peers}
                new = [peer for peer in self._peers if peer not in before]
                removed = [peer for peer in peers[:reported] if peer not in now]
            peers, reported = self._peers, len(self._peers)
            report([peer for peer in new if peer.name != own.name], removed)
            await changed.wait()

    def remove(self, node: NodeHost) -> None:
        """Free the name and the addresses of a stopped node, and report that to the others."""
        self.world.fabric.remove(node.host)
        address = str(node.config.control_socket)
        self.faults.addresses = [each for each in self.faults.addresses if each != address]
        self.control.tally_readers.pop(address, None)
        self._peers = [peer for peer in self._peers if peer.name != node.name]
        self._notify_followers()

    def _notify_followers(self) -> None:
        self._peers_changed.set()
        self._peers_changed = asyncio.Event()


class Component:
    """A component on its simulated ``host``; it can be started again after it has stopped."""

    def __init__(self, site: SharedInfrastructure, name: str, run: Run, *addresses: str) -> None:
        self.name = name
        with cluster_filters():  # the host's tasks inherit this context
            self.host = site.world.host(name, *addresses)
        self.is_ready = False
        # It is being removed, and does not start again.
        self.is_leaving = False
        # The exception that stopped the component, if any.
        self.error: BaseException | None = None
        self._site = site
        self._run = run
        self._starts = site.starts[name]

    def start(self, *, gathers: bool = False) -> None:
        """Power the host on and run the component; for ``gathers`` see ``RoleEnv``."""
        world = self._site.world

        def ready(_: str) -> None:
            self.is_ready = True
            self._site.on_change()

        env = world.env(self.name, next(self._starts))
        env = dataclasses.replace(
            env, on_ready=ready, guard=SimGuard(world.fabric), gathers=gathers
        )
        self.error = None
        self.host.is_up = True
        running = self.host.context.copy().run(self._run, env)
        self._main = self.host.spawn(running, name="main")
        self._main.add_done_callback(self._ended)

    def _ended(self, task: asyncio.Task[None]) -> None:
        self.is_ready = False
        if not task.cancelled() and (error := task.exception()) is not None:
            while isinstance(error, BaseExceptionGroup) and len(error.exceptions) == 1:
                error = error.exceptions[0]
            self.error = error
            if isinstance(error, UsageError):
                # Every node has the user's mistake, so only ``check_started`` shows its cause.
                error = UsageError(describe_exception(error))
                self.error.__traceback__ = None
            context = {"message": f"{self.name} failed", "exception": error}
            self._site.world.loop.call_exception_handler(context)
        self._site.on_change()

    async def terminate(self, grace_s: float) -> None:
        """Cancel the component as SIGTERM does, and kill it after the grace period."""
        if grace_s and self._main.cancel():
            await asyncio.wait([self._main], timeout=grace_s)
        self.halt()
        await self.host.until_stopped()

    def halt(self) -> None:
        """Kill the component: the host resets its connections, and then sends nothing."""
        self._site.world.fabric.reset(self.host)
        self.host.power_off()

    async def kill(self) -> None:
        """Kill the component as SIGKILL does, and wait until it has stopped."""
        self.halt()
        await self.host.until_stopped()
        # The operating system outlives a server, and refuses new connections.
        self.host.is_up = True

    def set_hanging(self, is_hanging: bool) -> None:
        """Stop or resume the work that needs no network; a server has none."""

    async def crash(self) -> None:
        """Stop the host as a power failure does: it sends nothing more."""
        await self.host.crash()


def etcd_host(site: SharedInfrastructure, plan: ClusterPlan) -> Component:
    """Return the host of the plan's etcd."""
    run = functools.partial(etcd.run, plan, transport=site.control)
    return Component(site, "etcd", run, plan.etcd_host)


class NodeHost(Component):
    """A ``Node`` and its ``Platform``; ``node`` is replaced by every ``start``."""

    node: Node

    def __init__(self, site: SharedInfrastructure, config: NodeConfig) -> None:
        self.config = dataclasses.replace(config, fault_store=site.faults)
        site.faults.addresses.append(str(config.control_socket))
        self.address = format_ip(config.ip)
        # Of the link transport; a change applies at the next start.
        self.mtu = MTU
        self.control: ControlTransport = site.control
        addresses = (config.host, self.address) if site.direct else (config.host,)
        super().__init__(site, config.name, self._boot, *addresses)

    def _boot(self, env: RoleEnv) -> Coroutine[Any, Any, None]:
        self.node = Node(self.config, env, self)
        if not self._site.has_shortcut:
            self.node.uplink.shortcut.leave()
        self._site.control.tally_readers[str(self.config.control_socket)] = self._tallies
        return self.node.run()

    def _tallies(self, watch: Watches, unwatch: Watches) -> NodeTallies | None:
        return self.node.services.faults.tallies(watch, unwatch) if self.host.is_up else None

    async def kill(self) -> None:
        """Kill the node's programs: its kernel resets their connections."""
        if self.host.is_up:
            self.node.crash()
        await self.host.until_stopped()

    def set_hanging(self, is_hanging: bool) -> None:
        """Stop or resume the kubelet, whose probes would restart the frozen containers."""
        self.node.services.faults.programs.freeze(KUBELET, is_frozen=is_hanging)

    def link(
        self,
        kernel: TimedKernel,
        device: LinkDevice,
        on_unknown_source: Callable[[Address, bytes], None],
        ports: tuple[int, int],
    ) -> LinkTransport:
        """See ``Platform``."""
        return SimTransport(
            self._site.segment,
            self.host,
            kernel,
            device,
            self.config.host,
            vxlan_port=ports[0],
            carrier_port=ports[1],
            on_unknown_source=on_unknown_source,
        )

    async def find_peers(
        self, own: UnderlayEntry, report: OnChange, barrier: StartupBarrier
    ) -> None:
        """See ``Platform``."""
        await self._site.follow_peers(own, report)

    def daemon_sockets(self, network: StackNetwork) -> StackNetwork:
        """See ``Platform``."""
        site = self._site
        if not site.direct:
            return network
        return DirectNetwork(self.node.kernel.root, site.world.loop, self.address, site.direct)


def check_started(components: Collection[Component]) -> None:
    """Raise PodwireError if an exception has stopped one of the components."""
    for each in components:
        if (cause := each.error) is not None:
            while isinstance(cause, BaseExceptionGroup):
                cause = cause.exceptions[0]
            kind = "" if isinstance(cause, PodwireError) else f"{type(cause).__name__}: "
            raise PodwireError(f"{each.name} failed to start: {kind}{cause}") from cause
