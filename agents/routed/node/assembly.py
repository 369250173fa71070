"""A routing protocol on one node: the pods' bridge, and a daemon that restarts after exceptions."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.cni.runtime import bridged_pods
from podwire.agents.node_base.core.annotations import pod_cidr_annotation
from podwire.agents.pod_network import Misconfiguration, NodeNetwork
from podwire.agents.pod_network.protocol import Belief
from podwire.agents.routed.node.daemon import Daemon
from podwire.agents.routed.node.router import Router
from podwire.agents.routed.node.viewer import Viewer
from podwire.emulator.base.error_location import describe_exception, place_of
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.net.faults import ROUTED

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network import DaemonEnv, Machine
    from podwire.agents.pod_network.protocol import ProtocolReport
    from podwire.agents.routed.source import Source
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.host.role import RoleEnv

# A node is ready when it has all routes, or after this time: a wrong protocol must start too.
CONVERGENCE_S: Final = 5.0
# The wait after an exception, before the daemon starts again.
RESTART_S: Final = 5.0
# How long diagnosis names an exception as a cause.
RECENT_FAILURE_S: Final = 30.0


class RoutedNode(NodeNetwork):
    """See ``NodeNetwork``."""

    daemons = (ROUTED,)
    network_up = ("RoutedIsUp", "This node runs a routing protocol")

    def __init__(
        self, machine: Machine, source: Source, settings: Mapping[str, Any], subnet_len: int
    ) -> None:
        self._machine = machine
        self._source = source
        self._settings = settings
        self._router = Router(machine, machine.unit_env(ROUTED, machine.env), subnet_len)
        self._dataplane = self._router.dataplane
        self.plugin = self._bridge = bridged_pods(
            machine.kernel,
            machine.config.root,
            self._dataplane.subnet,
            name=machine.config.pod_network.name,
            rng=machine.env.rng,
            mtu=self._dataplane.mtu,
        )
        self._viewers: list[Viewer] = []
        self._is_ready = False
        # The last exception with its place, and its time.
        self._failure, self._failed_at = "", 0.0

    async def run(self, daemon_env: DaemonEnv) -> None:
        """Run until cancelled; raise UsageError if the protocol fails before the node is ready."""
        env = daemon_env(ROUTED)
        self._dataplane.install()
        async with asyncio.TaskGroup() as group:
            supervising = self._machine.supervise(ROUTED, env, self._run_daemon, None)
            group.create_task(supervising, name="routed")
            await self._until_converged()
            self._is_ready = True
            env.ready(f"pods get addresses from {self._dataplane.subnet}")

    async def _until_converged(self) -> None:
        await wait_for_event(self._router.has_all_routes, CONVERGENCE_S)

    async def _run_once(self, env: RoleEnv) -> BaseException:
        """Run the daemon until it fails, and return the reason."""
        daemon = Daemon(self._router, env, self._viewers)
        return await daemon.run(self._machine.sockets, self._source, self._settings)

    async def _run_daemon(self, env: RoleEnv) -> None:
        last_place = None
        while True:
            self._dataplane.install()
            error = await self._run_once(env)
            self._failure = printable(describe_exception(error))
            self._failed_at = env.clock.monotonic()
            if not self._is_ready:
                raise UsageError(self._failure) from error
            text = f"{ROUTED} failed, and restarts in {RESTART_S:g} s: {self._failure}"
            env.log.error("%s", text)
            for viewer in self._viewers:
                viewer.note("exception", text, "bad")
            # A line that fails after every restart needs only one traceback.
            if (place := place_of(error)) != last_place:
                last_place = place
                context = {"message": f"{self._router.name}/{ROUTED} failed", "exception": error}
                asyncio.get_running_loop().call_exception_handler(context)
            await asyncio.sleep(RESTART_S)
            await env.gate.until_open()

    def peers_changed(self, up: list[UnderlayEntry], gone: list[UnderlayEntry]) -> None:
        """Learn of added nodes.  The protocol itself must notice that a node is gone."""
        self._router.add_machines(up)

    def pod_subnets(self) -> Sequence[str]:
        """Return the node's only subnet."""
        return [str(self._dataplane.subnet)]

    def annotations(self) -> Mapping[str, str]:
        """Return the subnet, for ``spec.podCIDRs``."""
        return pod_cidr_annotation([self._dataplane.subnet], (4,))

    def detours(self) -> Mapping[str, str]:
        """Return the next hops that are relays."""
        return {node: via for node, via in self._router.next_hops.items() if via != node}

    def watch_protocol(self, report: ProtocolReport) -> None:
        """See ``NodeNetwork``."""
        report.listen(self._viewers, Viewer(report))
        report.beliefs = lambda source: self._beliefs()

    def _beliefs(self) -> Iterator[tuple[str, Belief]]:
        router = self._router
        for node in router.directory.addresses:
            if node != router.name:
                via = router.next_hops.get(node, "")
                state, tone = ("reachable", "good") if via else ("unreachable", "bad")
                yield node, Belief(state, tone, f"{router.name} considers {node} {state}", via=via)

    def wants(self) -> Sequence[Wants]:
        """Declare the tunnel with its routes, and the bridge."""
        return self._dataplane.wants(), self._bridge.wants()

    def status(self) -> dict[str, Any]:
        """Return the subnet, the neighbors and the next hops."""
        return {
            "subnet": str(self._dataplane.subnet),
            "neighbors": [*self._router.neighbors],
            "next_hops": self._router.next_hops,
        }

    def misconfigurations(self) -> Sequence[Misconfiguration]:
        """Return a recent exception."""
        age_s = self._machine.env.clock.monotonic() - self._failed_at
        if not self._failure or age_s > RECENT_FAILURE_S:
            return ()
        cause = f"The routing protocol has failed: {self._failure}."
        remedy = "Correct the file, and stop and start the cluster."
        return (Misconfiguration("protocol-exception", cause, remedy, is_local=False),)

    def faults(self) -> Sequence[str]:
        """Return the last exception, and routes that have no effect."""
        faults = [f"{ROUTED} has failed: {self._failure}"] if self._failure else []
        if unknown := self._router.unknown_destinations():
            faults.append(f"{ROUTED} has a route to {unknown[0]!r}, which is not a known node")
        return faults
