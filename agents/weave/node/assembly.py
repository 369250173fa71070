"""Weave on one node: a peer of the mesh, its addresses, the bridge of its pods, and policies."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import random
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.networkpolicy.keeper import PolicyKeeper
from podwire.agents.pod_network import NodeNetwork
from podwire.agents.weave.core.ipam.allocator import CHANNEL, Allocator
from podwire.agents.weave.core.ipam.messages import NodeId
from podwire.agents.weave.core.ipam.requests import AddressError
from podwire.agents.weave.core.ipam.storage import STORE
from podwire.agents.weave.core.mesh.events import (
    ConnectionAdded,
    ConnectionEnded,
    ConnectionEstablished,
    PeerGone,
)
from podwire.agents.weave.core.mesh.mesh import Mesh
from podwire.agents.weave.core.mesh.names import describe, format_name
from podwire.agents.weave.core.mesh.settings import PORT as MESH_PORT
from podwire.agents.weave.core.mesh.settings import MeshSettings
from podwire.agents.weave.core.report import EXPOSE, connections_report, ipam_report, make_report
from podwire.agents.weave.core.status import ipam_status
from podwire.agents.weave.node.addresses import Addresses
from podwire.agents.weave.node.command import weave_command
from podwire.agents.weave.node.daemon import MeshDaemon
from podwire.agents.weave.node.dataplane import BRIDGE, Dataplane
from podwire.agents.weave.node.heartbeats import watch_heartbeats
from podwire.agents.weave.node.http_api import PORT as API_PORT
from podwire.agents.weave.node.http_api import serving_api
from podwire.agents.weave.node.join_order import (
    JOIN_WAIT_S,
    send_ring_to_successor,
    wait_for_predecessors,
)
from podwire.agents.weave.node.known_nodes import LOOKUP_S, KnownNodes, peer_name
from podwire.agents.weave.node.mesh_startup import connect_all, until_first_ring
from podwire.agents.weave.node.node_reachability import NodeReachability
from podwire.agents.weave.node.pods import CONF, CONF_FILE, WeavePods
from podwire.agents.weave.node.policies import LAYOUT
from podwire.agents.weave.node.takeover import Takeover
from podwire.agents.weave.settings import IN_ORDER, WEAVE, WEAVE_NPC
from podwire.emulator.base.errors import PeerError, UsageError
from podwire.emulator.base.files.kept_file import KeptFile
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.host.control.wants import Wants, restart_command
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network import DaemonEnv, Machine, Misconfiguration
    from podwire.agents.pod_network.node import UserspaceSwitch
    from podwire.agents.pod_network.protocol import Belief, ProtocolReport
    from podwire.agents.weave.core.ipam.storage import Address
    from podwire.agents.weave.core.mesh.events import Event
    from podwire.agents.weave.node.founding import Founding
    from podwire.agents.weave.settings import WeaveNetworkSettings
    from podwire.emulator.host.control.node_state import Tunnel
    from podwire.emulator.host.control.reasons import Question, Reason
    from podwire.emulator.host.role import RoleEnv

# The bridge's port to the mesh.
PORT_DEVICE: Final = "vethwe-bridge"
# Changes of the vote on the first ring are batched for this time.
COLLECT_S: Final = 0.02
# Delay before a node requests its own address again.
RETRY_S: Final = 1.0
# How long a node waits for the first state of a peer.
HEAR_S: Final = 2.0


class WeaveNode(NodeNetwork):
    """See ``NodeNetwork``."""

    daemons = ("weave",)
    network_up = ("WeaveIsUp", "Weave pod has set this")
    host_ports = (("tcp", MESH_PORT), ("udp", MESH_PORT), ("tcp", API_PORT))

    def __init__(self, network: WeaveNetworkSettings, machine: Machine) -> None:
        config, env = machine.config, machine.unit_env(WEAVE, machine.env)
        self._machine, self._network, self._env = machine, network, env
        self._nodes = KnownNodes(machine)
        self._own, self._name = self._nodes.own, peer_name(self._nodes.own)
        self._rank = config.nodes.index(self._own)
        self._is_separate = config.find_nodes is not None
        self._reachability = NodeReachability(self._nodes, env, machine.config.topology)
        linux = machine.kernel.root
        mac = self._name.to_bytes(6, "big")
        self._dataplane = Dataplane(linux, network.pod_cidr, mac, network.mtu)
        self._store = KeptFile(config.root / STORE, env.log)
        self._conf = KeptFile(config.root / CONF_FILE, env.log, 0o644)
        # Set when the ring or an address has changed; with ``inOrder`` also the topology.
        self._changed = asyncio.Event()
        self._has_run = False
        self._connected = asyncio.Event()
        self._watchers: list[Any] = []
        self._create_router()
        self._is_removed = False
        self._bridge_lost_address = asyncio.Event()
        npc = machine.unit_env(WEAVE_NPC, machine.env)
        self._policies = PolicyKeeper(linux, LAYOUT, config.kubernetes_name, npc)
        if not config.runs_kubernetes:
            self._policies.expect_none()
        self.plugin = self._pods = WeavePods(
            machine.kernel, self._dataplane, self._addresses, self._policies, env.gate
        )
        self.commands = {"weave": weave_command(self._dataplane)}

    def _create_router(self) -> None:
        """Create the state of one run of the router; only the store and the kernel outlast it."""
        machine, network, env = self._machine, self._network, self._env
        config, addresses = machine.config, self._nodes.addresses
        self._dataplane.start()
        self._mesh = Mesh(
            self._name,
            config.name,
            MeshSettings(password=network.password.encode() or None),
            rng=env.rng,
            new_key=lambda: os.urandom(32),
            now=asyncio.get_running_loop().time(),
            shown_address=addresses.shown,
            can_connect=addresses.can_connect,
        )
        self._mesh.watchers = self._watchers
        self._heartbeats = watch_heartbeats(self._mesh, env)
        if network.joining == IN_ORDER:
            self._mesh.on_topology_changed = self._changed.set
        allocator = self._allocator = self._make_allocator()
        allocator.connect(self._mesh.add_channel(CHANNEL, allocator))
        self._daemon = MeshDaemon(
            self._mesh, machine.sockets, addresses, format_ip(config.ip), self._mesh_event, env.gate
        )
        self._daemon.before_connection = functools.partial(self._nodes.look_up, self._daemon)
        self._daemon.attach(self._dataplane.add_port(PORT_DEVICE))
        self._addresses = Addresses(allocator, self._daemon.update, self._addresses_lost)
        self._takeover = Takeover(
            self._name,
            self._nodes,
            self._addresses,
            env,
            lambda peer: peer in self._mesh.routes.unicast,
        )

    def _make_allocator(self) -> Allocator:
        """The allocator with what was stored, or without it if that cannot be used."""
        network, names = self._network, [node.name for node in self._nodes]
        number = names.index(self._own.name)
        quorum = len(names) // 2 + 1
        if founders := self._machine.config.founders:
            # Machines that start together know different nodes, so their majorities need not
            # overlap.  They agree on the founders.
            quorum = len(founders) // 2 + 1 if self._own.name in founders else 0
        if network.joining == IN_ORDER:
            quorum = 0 if number else 1
        if self._is_separate:
            # See ``founding``.
            quorum, number = 0, self._rank
        rng = self._env.rng
        if network.seed is not None:
            rng = random.Random(f"{network.seed}/{number}")
        stored = self._read_store()
        while True:
            try:
                return Allocator(
                    NodeId(self._name, self._mesh.topology.own.uid),
                    self._own.name,
                    network.pod_cidr,
                    quorum=quorum,
                    rng=rng,
                    wall_time=self._env.clock.time,
                    save=self._save,
                    stored=stored,
                    is_seeded=network.seed is not None,
                    soon=self._soon,
                )
            except UsageError as error:
                self._env.log.warning("ignoring %s: %s", self._store.path, error)
                stored = None

    def _soon(self, call: Callable[[], None]) -> None:
        def act() -> None:
            call()
            self._daemon.update()

        asyncio.get_running_loop().call_later(COLLECT_S, act)

    def _read_store(self) -> str | None:
        try:
            return self._store.path.read_text()
        except FileNotFoundError:
            return None
        except (OSError, ValueError) as error:
            self._env.log.error("cannot read %s: %s", self._store.path, error)
            return None

    def _save(self, text: str) -> None:
        """Store who has which addresses; called for every change."""
        self._changed.set()
        self._store.write(text)

    async def _follow_ring(self) -> None:
        """Keep the set of own ranges up to date."""
        while True:
            self._changed.clear()
            self._dataplane.set_own_ranges(self._allocator.ring.owned_by(self._name))
            await self._changed.wait()

    # -- running -----------------------------------------------------------------------------------

    async def run(self, daemon_env: DaemonEnv) -> None:
        """Serve until cancelled."""
        machine = self._machine
        machine.nodes_changed(self._nodes.located, [])

        async def npc(env: RoleEnv) -> None:
            await self._policies.run(machine.config.kubeconfig, machine.servers)

        async with asyncio.TaskGroup() as group:
            for name, env, daemon in (
                (WEAVE, daemon_env(WEAVE), self._run_router),
                (WEAVE_NPC, machine.env.child(WEAVE_NPC), npc),
            ):
                group.create_task(machine.supervise(name, env, daemon, None), name=name)
            while self._is_separate:
                self._nodes.look_up(self._daemon)
                await asyncio.sleep(LOOKUP_S)

    async def _run_router(self, env: RoleEnv) -> None:
        if self._has_run:
            self._create_router()
            self._pods.use(self._addresses)
        self._has_run = True
        is_at_barrier = self._machine.env.gathers and not self._connected.is_set()
        self._conf.write(CONF)
        kubeconfig, servers = self._machine.config.kubeconfig, self._machine.servers
        heard, has_stored_ring = asyncio.Event(), self._allocator.has_ring
        self._allocator.when_heard(heard.set)
        api = serving_api(self, self._addresses, self._machine, self._env.gate)
        async with api, asyncio.TaskGroup() as group:
            ready, heartbeats = asyncio.Event(), self._heartbeats
            mesh = group.create_task(self._daemon.run(ready.set), name="weave.mesh")
            mesh.add_done_callback(lambda _: heartbeats.close())
            await ready.wait()
            if is_at_barrier:
                await self._start_together(env, self._nodes.others)
            self.connect([node.ip for node in self._nodes.others], replace=False)
            self._mesh.expected = 0
            group.create_task(self._addresses.run(), name="weave.addresses")
            await self._wait_for_others(heard, has_stored_ring=has_stored_ring)
            founding = self._founding(env) if self._is_separate else None
            joins_alone = self._machine.config.joins_later or self._is_separate
            group.create_task(
                self._takeover.run(kubeconfig, servers, joins_alone=joins_alone),
                name="weave.takeover",
            )
            if joins_alone and not self._allocator.ring.owned_by(self._name):
                await self._takeover.until_listed()
            if founding is not None:
                await founding.obtain_ring(self._name)
            await self._pods.reclaim()
            address = await self._own_address()
            if self._network.joining == IN_ORDER and not self._machine.config.joins_later:
                group.create_task(self._send_ring_to_successor(), name="weave.turn")
            group.create_task(self._follow_ring(), name="weave.ranges")
            self.expose(address, skip_nat=False)
            env.ready(f"bridge {BRIDGE} is up with address {address}")
            self._connected.set()
            group.create_task(self._renew_own_address(), name="weave.renewal")

    def _founding(self, env: RoleEnv) -> Founding:
        from podwire.agents.weave.node.founding import Founding
        from podwire.agents.weave.node.stored_rings import StoredRings

        stored = StoredRings(self._allocator, self._machine.config.root.parent, env)
        self._takeover.before_takeover = stored.merge
        return Founding(self._allocator, self._takeover, stored, self._changed, env)

    async def _start_together(self, env: RoleEnv, others: Sequence[UnderlayEntry]) -> None:
        """Form the mesh after the startup barrier, and let the first node propose the ring."""
        config = self._machine.config
        is_full_mesh = config.topology.graph is None
        self._mesh.expected = len(others) if is_full_mesh else 0
        # Other machines know different nodes.
        if is_full_mesh and config.has_local_peers and not config.cluster_range:
            members = [peer_name(node) for node in self._nodes]
            self._mesh.collect_first_records(frozenset(members), members[0])
        self.connected = self._connected
        self._pods.defer_until(self._connected)
        env.ready(f"listening on port {MESH_PORT}")
        async with self._machine.reading_nodes():
            pass
        if config.joins_later:
            # The nodes that already run do not know this one, so they open no connections.
            return
        if is_full_mesh:
            await connect_all(self._mesh, self._daemon, self._machine, self._nodes, others)
        else:
            self._daemon.connect([node.ip for node in others])
        if self._rank and self._network.joining != IN_ORDER:
            await until_first_ring(self._allocator, self._changed, self._rank)

    def peers_changed(self, up: list[UnderlayEntry], gone: list[UnderlayEntry]) -> None:
        """See ``NodeNetwork``.  Another node may have the real address of one that was removed."""
        for lost in gone:
            self._nodes.remove(lost.name, self._daemon)

    async def give_back(self) -> None:
        """See ``NodeNetwork``."""
        self._is_removed = True
        self._addresses.leave(for_good=True)
        with contextlib.suppress(PeerError):
            await self._takeover.leave()

    def _addresses_lost(self, idents: Sequence[str]) -> None:
        """Replace the addresses that this peer gave away, or that another one has taken over."""
        if self._is_removed:
            return
        if EXPOSE in idents:
            self._bridge_lost_address.set()
        self._machine.renew_pods(self._pods.withdraw(idents))

    async def _own_address(self) -> Address:
        """An address for the node itself; ``weave reset`` cancels the requests that wait."""
        while True:
            try:
                return await self._addresses.allocate(EXPOSE, self._network.pod_cidr)
            except AddressError:
                await asyncio.sleep(RETRY_S)

    async def _renew_own_address(self) -> None:
        """Get another address for the bridge whenever it has lost its own."""
        while True:
            await self._bridge_lost_address.wait()
            self._bridge_lost_address.clear()
            self.expose(await self._own_address(), skip_nat=False)

    def _mesh_event(self, event: Event) -> None:
        match event:
            case ConnectionAdded(connection):
                self._nodes.learn(connection)
            case ConnectionEstablished(connection) if connection.peer is not None:
                name = describe(connection.peer.name, connection.peer.nickname)
                self._env.log_event("connected", name)
                self._env.note_state("mesh", connection.peer.nickname, is_up=True)
                self._heartbeats.peer_added()
            case ConnectionEnded(connection):
                self._reachability.connection_ended(
                    self._mesh, connection, self._allocator.conflict
                )
            case PeerGone(peer):
                self._takeover.peer_gone()
                self._env.log_event("peer gone", describe(peer.name, peer.nickname))

    async def _wait_for_others(self, heard: asyncio.Event, *, has_stored_ring: bool) -> None:
        """Wait for the peers' state before this node allocates addresses."""
        ring, config, timeout_s = self._allocator.ring, self._machine.config, HEAR_S
        if has_stored_ring:
            # They may have taken over what this node owned when it stopped.
            is_alone = ring.peers() <= {self._name}
        elif self._network.joining == IN_ORDER and not self._machine.config.joins_later:
            before = {*map(peer_name, config.nodes[: self._rank])}
            if not await wait_for_predecessors(before, self._mesh, self._allocator, self._changed):
                self._env.log.warning("a node listed before this one has no addresses yet")
            return
        elif config.joins_later and config.name in config.founders:
            # Their machine may have lost its disk, and must not create a second ring.
            is_alone, timeout_s = len(config.founders) == 1 and not self._nodes.others, JOIN_WAIT_S
        elif self._is_separate:
            is_alone = not self._nodes.others
        else:
            # One proposal for the first ring is enough.
            is_alone = self._rank == 0
        if not is_alone:
            await wait_for_event(heard, timeout_s)

    async def _send_ring_to_successor(self) -> None:
        if following := self._machine.config.nodes[self._rank + 1 :]:
            successor = peer_name(following[0])
            await send_ring_to_successor(
                successor, self._allocator, self._daemon.update, self._changed
            )

    # -- what the API asks for ---------------------------------------------------------------------

    def report(self) -> Mapping[str, Any]:
        """See ``http_api.Router``."""
        return make_report(self._mesh, self._allocator, self._wall_time())

    def _wall_time(self) -> Callable[[float], float]:
        offset = self._env.clock.time() - asyncio.get_running_loop().time()
        return lambda at: at + offset

    def connect(self, peers: Sequence[str], *, replace: bool) -> None:
        """See ``http_api.Router``."""
        self._daemon.connect(peers, replace=replace)

    def forget(self, peers: Sequence[str]) -> None:
        """See ``http_api.Router``."""
        self._daemon.forget(peers)

    def expose(self, address: Address, *, skip_nat: bool) -> None:
        """See ``http_api.Router``."""
        self._dataplane.expose(address, skip_nat=skip_nat)

    # -- what can be seen --------------------------------------------------------------------------

    def reaches(self, node: str) -> bool:
        """Return whether the mesh has a route to the node's peer."""
        names = (peer_name(each) for each in self._nodes if each.name == node)
        return any(name in self._mesh.routes.unicast for name in names)

    def imagined_switch(self) -> UserspaceSwitch:
        """A copy of the router's data plane."""
        from podwire.agents.weave.node.sandbox_router import SandboxRouter

        ip, ring = self._machine.config.ip, self._allocator.ring
        return SandboxRouter(self._mesh, ring, PORT_DEVICE, ip, runs=self._daemon.gate.is_open)

    def pod_subnets(self) -> Sequence[str]:
        """The node's ranges of addresses."""
        ranges = self._allocator.ring.owned_by(self._name)
        return [f"{format_ip(start)}-{format_ip(end - 1)}" for start, end in ranges]

    def detours(self) -> Mapping[str, str]:
        """Nodes whose frames another peer passes on."""
        return self._reachability.detours(self._mesh)

    def watch_protocol(self, report: ProtocolReport) -> None:
        """See ``NodeNetwork``."""
        from podwire.agents.weave.node.facts import RouterFacts
        from podwire.agents.weave.node.sessions import belief, mesh_session, report_message

        def beliefs(source: str) -> Iterator[tuple[str, Belief]]:
            mesh, now = self._mesh, asyncio.get_running_loop().time()
            for node in (each for each in self._nodes if each.name not in report.ignored):
                name = peer_name(node)
                error = self._reachability.last_error(mesh, node)
                state = mesh_session(node, mesh.connections.get(name), error, now)
                yield node.name, belief(mesh, name, state, now)

        report.listen(self._watchers, functools.partial(report_message, report))
        report.beliefs = beliefs
        report.facts = RouterFacts(lambda: self._mesh, self.pod_subnets)

    def wants(self) -> Sequence[Wants]:
        """The bridge and its ports, and the connections to the nodes that have not left."""
        sessions = self._reachability.sessions(self._mesh, self._allocator.ring.peers())
        peers = [each["peer"] for each in sessions]
        sleeve: Tunnel = {"kind": "sleeve", "device": BRIDGE, "port": MESH_PORT, "peers": peers}
        wants = self._dataplane.wants(PORT_DEVICE)._replace(sessions=sessions, tunnels=[sleeve])
        npc = Wants(WEAVE_NPC, restart_command(WEAVE_NPC), chains=self._policies.chains())
        return [wants, npc, self._pods.wants()]

    def misconfigurations(self) -> Sequence[Misconfiguration]:
        """Report a node whose ring cannot be merged with this one's."""
        from podwire.agents.weave.node.reasons import ring_conflict

        if not self._reachability.has_ring_conflict(self._mesh):
            return ()
        return [ring_conflict(sorted(node.name for node in self._nodes))]

    def reasons(self, question: Question) -> Iterator[Reason]:
        """Report a bridge without an address, and pods whose frames the router drops."""
        from podwire.agents.weave.node.reasons import hidden_bridge, moved_macs

        if self._has_run and not self._dataplane.addresses:
            yield from hidden_bridge(question, self._machine)
        names = {peer_name(node): node.name for node in self._nodes}
        yield from moved_macs(question, self._machine, self._mesh.data_plane.switch, names)

    def status(self) -> dict[str, Any]:
        """The peer's name, its connections and the state of its addresses."""
        return {
            "name": format_name(self._name),
            "addresses": ipam_status(ipam_report(self._mesh, self._allocator)),
            "connections": [
                {"address": each["Address"], "state": each["State"], "info": each["Info"]}
                for each in connections_report(self._mesh, self._wall_time())
            ],
        }

    def faults(self) -> Sequence[str]:
        """Nodes that are not reached directly, and a lack of addresses."""
        faults = self._reachability.faults(self._mesh, self._allocator.ring.peers())
        if self._allocator.conflict:
            faults.append(f"addresses: {self._allocator.conflict}")
        state = ipam_status(ipam_report(self._mesh, self._allocator))
        return faults if state in ("ready", "idle") else [*faults, f"addresses: {state}"]
