"""bird on a node: the BGP speaker with its control socket, BFD, and monitoring (BMP, MRT).

After ``birdc down`` it starts again, as calico-node's supervisor (runsv) does it.
"""

from __future__ import annotations

import asyncio
import dataclasses
import sys
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.config import BGP_PORT, CALICO_TIMERS, BfdOptions, SpeakerConfig
from podwire.agents.bird.core.events import PeerListChanged, SessionUp
from podwire.agents.bird.core.net import Afi
from podwire.agents.bird.core.speaker import Speaker
from podwire.agents.bird.ctl.core.reply import Dialect
from podwire.agents.bird.ctl.server import BirdControl
from podwire.agents.bird.daemon import BirdDaemon
from podwire.agents.bird.emulated_tcp import EmulatedTcp
from podwire.agents.bird.shortcut import SessionShortcut
from podwire.agents.bird.wire_speaker import WireSpeaker
from podwire.agents.calico.node.readiness import until_established
from podwire.agents.calico.resources.net import bird_name
from podwire.agents.calico.settings import bird_ctl
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.sockets.listener import listen_tcp
from podwire.emulator.net.addr import format_ip, parse_address
from podwire.emulator.net.stack.packet import UDP
from podwire.emulator.net.topology import mac_of

if TYPE_CHECKING:
    import socket
    from collections.abc import Callable

    from podwire.agents.bird.bfd_sessions import BfdSessions
    from podwire.agents.bird.core.config import BgpConfig
    from podwire.agents.bird.core.events import Event, MessageTap
    from podwire.agents.bird.core.states import State
    from podwire.agents.bird.observers import BmpClient, MrtLog
    from podwire.agents.calico.settings import CalicoNetworkSettings
    from podwire.agents.node_base.underlay_map import UnderlayEntry
    from podwire.agents.pod_network import Machine
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net import topology

_LOOPBACK: Final = 127
# How long a connection from an unknown neighbour is kept until the configuration contains it: a few
# times the longest pause of confd.
UNKNOWN_PEER_TIMEOUT_S: Final = 5.0
# Before bird starts again after `birdc down`, as runsv waits.
RESPAWN_S: Final = 1.0
# The file that ``mrtMessages`` writes, below the node's "/".
MRT_FILE: Final = "var/log/calico/{}/messages.mrt"
# Calico's timers, but connect immediately: a node listens before the others learn of it.
TIMERS: Final = dataclasses.replace(CALICO_TIMERS, first_delay_s=0.0)


def bfd_options(settings: CalicoNetworkSettings) -> BfdOptions | None:
    """Return the BFD options of every session; None without BFD."""
    if (bfd := settings.bfd) is None:
        return None
    interval_s = bfd.interval_s
    return BfdOptions(interval_s, interval_s, multiplier=bfd.multiplier, graceful=bfd.graceful)


def link_address(machine: topology.Machine, neighbor: int) -> int:
    """Return a machine's address on the link of a neighbor; 0 if they share none."""
    addresses = (each for nic in machine.interfaces for each in nic.addresses)
    return next((each.ip for each in addresses if neighbor in each.subnet), 0)


class NodeBird(WireSpeaker):
    """Keeps bird or bird6 running; neighbours are identified by their emulated addresses.

    Unlike its base class, it uses the host's sockets for sessions between nodes (the shortcut).
    These identify a neighbor by its host address, so on a shared host it listens on none of them.
    """

    def __init__(self, settings: CalicoNetworkSettings, machine: Machine, version: int = 4) -> None:
        super().__init__(
            machine.sockets,
            SpeakerConfig(machine.config.ip, afi=Afi.of_version(version)),
            namespace=machine.kernel.root,
            name_of=lambda ip: self._names.get(ip, ""),
        )
        self._name = bird_name(version)
        self._node = machine.config
        self._settings = settings
        # All sessions with other machines then cross the emulated links.
        self._is_routed = machine.config.topology.is_routed
        # The node's BGP address is one that a user has added, which the host's sockets lack.
        self.has_added_address = False
        self._links = machine.links
        self._passes = machine.passes
        self._guard = machine.env.guard
        self._log = machine.env.log
        self._has_warned = False
        # The emulated neighbors whose sessions need the host's sockets.
        self._protected: set[int] = set()
        if machine.links is not None:
            machine.links.on_change.append(self._links_changed)
        self.configured = asyncio.Event()
        # Set with every configuration, as the port to listen on may have changed.
        self._reconfigured = asyncio.Event()
        self._established = asyncio.Event()
        # Opened before other nodes know of this one, and passed to the first run of bird.
        self._listener: socket.socket | None = self._listen()
        # Each other node's BGP socket on the host, by the node's emulated address.
        self._by_ip: dict[int, tuple[str, int]] = {}
        self._emulated = EmulatedTcp(machine.sockets, self._is_emulated, version=version)
        # Links are known by the nodes' IPv4 addresses.
        self._ipv4_of: dict[int, int] = {}
        # The emulated address for each host address; empty on a shared host.
        self._by_host: dict[str, int] = {}
        self._shortcut: SessionShortcut | None = None
        if machine.shortcut is not None and not self._is_routed:
            own_ip = self._node.ip if version == 4 else self._node.ip6
            self._shortcut = SessionShortcut(machine.shortcut, machine.sockets, own_ip)
        self._names: dict[int, str] = {}
        if self._is_routed:
            self._names = {ip: each.name for ip, each in machine.config.topology.by_address.items()}
        # Whether the next run of bird begins in graceful restart.
        self._recovers = settings.graceful_boot
        # Of the current run; None between runs.
        self._control: BirdControl | None = None
        self._bmp: BmpClient | None = None
        self._mrt: MrtLog | None = None

    def close(self) -> None:
        """Close the listening socket if bird never ran."""
        if self._listener is not None:
            self._listener.close()
            self._listener = None
        self._emulated.close()

    def _host_port(self, port: int) -> int:
        """Return the host's port for a BGP port; bird6 takes the next, as both use IPv4 there."""
        return port if self.version == 4 else port % 65535 + 1

    def _listen(self) -> socket.socket | None:
        """Open BGP's socket: from now on the neighbours' connections wait in its backlog."""
        if self._node.shared_host:
            return None
        host, port = self._node.host, self._host_port(self._settings.ports.bgp)
        try:
            return listen_tcp(host, port, guard=self._guard, what="BGP")
        except OSError as error:
            raise UsageError(f"{self._name} cannot listen on {host}:{port}: {error}") from None

    def configure(self, config: SpeakerConfig) -> None:
        """Take the configuration that confd computed."""
        if self._is_routed:
            config = dataclasses.replace(config, bgp=tuple(map(self._with_source, config.bgp)))
        if self._is_routed or self._node.shared_host:
            self._warn_of_host_sessions(config)
        self.configured.set()
        self._reconfigured.set()
        super().configure(config)

    def _warn_of_host_sessions(self, config: SpeakerConfig) -> None:
        protected = (each for each in config.bgp if each.password or each.ttl_security)
        self._protected = {each.neighbor for each in protected if each.neighbor >> 24 != _LOOPBACK}
        if self._has_warned or not self._protected:
            return
        self._has_warned = True
        if self._node.shared_host:
            self._log.warning(
                "BGP passwords and TTL security need a loopback address for each node: such "
                "sessions stay down while all nodes share 127.0.0.1"
            )
        else:
            self._log.warning(
                "BGP passwords and TTL security are not emulated on links: such sessions bypass "
                "the links between nodes, and cannot be established with routers"
            )

    def _with_source(self, session: BgpConfig) -> BgpConfig:
        """For ``sourceAddress: None``, use the node's address on the neighbor's link."""
        source = link_address(self._node.machine, session.neighbor)
        if session.source_address or not source:
            return session
        return dataclasses.replace(session, source_address=source, bfd=bfd_options(self._settings))

    def _apply(self, daemon: BirdDaemon) -> None:
        assert self._control is not None
        self._control.configure(self.config)

    async def run(self, env: RoleEnv) -> None:
        """Run until cancelled, from the first configuration on."""
        await self.configured.wait()
        while True:
            try:
                self._start_observers(env)
                await super().run(env)
            finally:
                if self._mrt is not None:
                    self._mrt.close()
                self._control = self._bmp = self._mrt = None
            await asyncio.sleep(RESPAWN_S)

    @property
    def unlinked(self) -> set[int]:
        """The addresses of the nodes with which the topology has no link for a session."""
        topology = self._node.topology
        if topology.graph is None:
            return set()
        names = topology.graph.unlinked_from(self._node.name)
        known = {ip: each.name for ip, each in topology.by_address.items()} | self._names
        return {ip for ip, name in known.items() if name in names}

    def sessions(self) -> dict[str, State] | None:
        """Return the state of each possible session by neighbor; None if bird does not run."""
        if self._daemon is None:
            return None
        peers = (each for each in self._daemon.speaker.peers.values() if not each.config.disabled)
        states, unlinked = {peer.config.neighbor: peer.state for peer in peers}, self.unlinked
        return {format_ip(ip): state for ip, state in states.items() if ip not in unlinked}

    def _make_speaker(self, env: RoleEnv, now: float) -> Speaker:
        recover, self._recovers = self._recovers, True
        return Speaker(
            self.config,
            env.rng,
            now=now,
            kernel=self._port,
            tap=self._tap(),
            recover=recover,
            unreachable=self.unlinked,
        )

    def _make_daemon(
        self, env: RoleEnv, speaker: Speaker, on_event: Callable[[Event], None]
    ) -> BirdDaemon:
        """Raises UsageError if the port is in use."""
        listener, self._listener = self._listener or self._listen(), None
        return BirdDaemon(
            speaker,
            env.log,
            listen=listener,
            resolve=self._resolve,
            name_of=self._neighbor_at,
            local_host=self._node.host,
            on_event=on_event,
            patience_s=UNKNOWN_PEER_TIMEOUT_S,
            # A node whose underlay entry is not read yet, or has expired while it was starved.
            is_expected=lambda host: host not in self._by_host and self._node.is_node(host),
            emulated=self._emulated,
            shortcut=self._shortcut,
            host_port=self._host_port,
            gate=env.gate,
        )

    async def _serve(self, env: RoleEnv, daemon: BirdDaemon) -> None:
        # A node has one list of keys, so only one of its speakers writes it.
        if self._node.port_lists is not None and self.version == min(self._node.families):
            from podwire.agents.node_base.port_list import KEYS, PortList

            keys = PortList(self._node.port_lists, self._node.host + KEYS, env.log)
            daemon.on_keys = lambda by_host: keys.write([*by_host.items()])
            keys.write([])
        control = self._control = BirdControl(
            daemon,
            path=bird_ctl(self._node.control_socket, self.version),
            config_name=f"/etc/calico/confd/config/{self._name}.cfg",
            read_config=lambda: self.config,
            clock=env.clock,
            log=env.log,
            root=self._node.root,
            dialect=Dialect(self._settings.bird_dialect),
            bfd_rows=self.bfd_rows,
            guard=self._guard,
        )
        if self._mrt is not None:
            self._mrt.attach(daemon.speaker)
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(self._wait_for_peers(env, daemon), name="calico.bgp.ready"),
                group.create_task(self._follow_port(env, daemon), name="bird.listen"),
                group.create_task(control.run(), name="bird.ctl"),
            ]
            if self._bmp is not None:
                self._bmp.attach(daemon.speaker, daemon.ports)
                tasks.append(group.create_task(self._bmp.run(), name="bird.bmp"))
            await daemon.run()
            for task in tasks:
                task.cancel()

    async def _follow_port(self, env: RoleEnv, daemon: BirdDaemon) -> None:
        """Also listen on the configured port.  For 179, other nodes use this node's ``bgpPort``."""
        known = (BGP_PORT, self._settings.ports.bgp)
        port = BGP_PORT
        while True:
            wanted = self.config.listen_port
            if wanted != port:
                port = wanted
                host, real, listener = self._node.host, self._host_port(port), None
                try:
                    if port not in known and not self._node.shared_host:
                        listener = listen_tcp(host, real, guard=self._guard, what="BGP")
                except OSError as error:
                    env.log.warning("%s cannot listen on %s:%s: %s", self._name, host, real, error)
                await daemon.listen_also(listener)
                daemon.listen_emulated(port)
            self._reconfigured.clear()
            await self._reconfigured.wait()

    def _make_bfd(self, env: RoleEnv, speaker: Speaker) -> BfdSessions:
        # The host has BFD's ports only once for each address, and macOS lacks its socket options.
        is_host_unsuitable = self._node.shared_host or sys.platform == "darwin"
        if self._is_routed or self.version == 6 or is_host_unsuitable:
            return super()._make_bfd(env, speaker)
        from podwire.agents.bird.bfd_daemon import BfdDaemon

        return BfdDaemon(
            self._node.host,
            env.rng,
            env.log,
            resolve=self._bfd_host_of,
            name_of=self._neighbor_at,
            arrives=lambda ip: self._passes_bfd(ip, is_incoming=True),
            on_down=self._bfd_down,
            guard=env.guard,
            is_node=self._node.is_node,
            gate=env.gate,
            describe=self.short_name,
        )

    def _start_observers(self, env: RoleEnv) -> None:
        """Start BMP and MRT if configured; their module is imported only then."""
        settings = self._settings
        if settings.bmp is not None or settings.mrt_messages:
            from podwire.agents.bird.observers import BmpClient, MrtLog

            if settings.bmp is not None:
                self._bmp = BmpClient(settings.bmp, env.clock, env.log)
            if settings.mrt_messages:
                try:
                    self._mrt = MrtLog(
                        self._node.root / MRT_FILE.format(self._name), env.clock, env.log
                    )
                except OSError as error:
                    env.log.warning("mrt: %s: %s", error.filename, error.strerror)

    def _taps(self) -> list[MessageTap]:
        return [tap for tap in (self._bmp, self._mrt, *self.watchers) if tap is not None]

    # -- events ------------------------------------------------------------------------------------

    def _event(self, event: Event) -> None:
        if isinstance(event, SessionUp | PeerListChanged):
            self._established.set()
        for watcher in (self._control, self._bmp, self._mrt):
            if watcher is not None:
                watcher.event(event)

    async def _wait_for_peers(self, env: RoleEnv, daemon: BirdDaemon) -> None:
        if pending := await until_established(daemon.speaker, self._established, self.unlinked):
            env.log.warning("BGP not established with %s", ", ".join(pending))
        env.ready(f"{self._name} is listening for BGP")

    # -- neighbours --------------------------------------------------------------------------------

    def _resolve(self, ip: int) -> tuple[str, int] | None:
        if ip >> 24 == _LOOPBACK:
            return format_ip(ip), self._settings.bgp_port
        if self._node.shared_host and ip in self._protected:
            return None
        return self._by_ip.get(ip)

    def _is_emulated(self, ip: int) -> bool:
        """True for nodes if the session's packets take the emulated network."""
        if self._is_routed or self.has_added_address:
            return ip >> 24 != _LOOPBACK
        if ip not in self._by_ip or self._node.shared_host:
            return ip in self._by_ip
        if self._shortcut is not None and self._by_ip[ip][0] in self._shortcut.nodes:
            return not self._shortcut.leads_to(ip)
        return self._links is not None and self._links.are_impaired(self._ipv4_of.get(ip, ip))

    def _is_of_cluster(self, entry: UnderlayEntry) -> bool:
        """Whether Podwire runs the machine; a real router can have an entry too."""
        # Nodes that were added later are not in the configuration.
        is_near = entry.underlay.split(".")[:2] == self._node.host.split(".")[:2]
        is_planned = is_near and entry.mac_bytes == mac_of(entry.ip_number)
        return is_planned or self._node.is_node(entry.underlay)

    def _links_changed(self) -> None:
        """Silence the sessions that cannot leave the host's sockets, if their links were cut."""
        if self._daemon is None or self._links is None:
            return
        drops_all_from = self._links.drops_all_from
        movable = () if self._shortcut is None else self._shortcut.nodes
        self._daemon.set_silent(
            {
                host
                for host, ip in self._by_host.items()
                if host not in movable and drops_all_from(self._ipv4_of.get(ip, ip))
            }
        )

    def _bfd_host_of(self, ip: int) -> str | None:
        """The real address of a neighbour; None if the packet to it gets lost."""
        found = self._resolve(ip)
        if found is None or (self._links is not None and self._links.lose_next(ip)):
            return None
        return found[0] if self._passes_bfd(ip, is_incoming=False) else None

    def _passes_bfd(self, ip: int, *, is_incoming: bool) -> bool:
        from podwire.agents.bird.core.monitoring.bfd import SINGLE_HOP_PORT

        ends = (ip, self._node.ip) if is_incoming else (self._node.ip, ip)
        return ip >> 24 == _LOOPBACK or self._passes(UDP, *ends, SINGLE_HOP_PORT, is_incoming)

    def _neighbor_at(self, host: str) -> int | None:
        known = self._by_host.get(host)
        return parse_address(host) if known is None else known

    def _address_of(self, entry: UnderlayEntry) -> int:
        """A node's emulated address of this speaker's family; 0 if it has none."""
        if self.version == 4:
            return entry.ip_number
        return parse_address(entry.ip6) if entry.ip6 else 0

    def peers_changed(self, up: list[UnderlayEntry], gone: list[UnderlayEntry]) -> None:
        """Update the real addresses at which the other nodes' BGP speakers listen."""
        for entry in (*gone, *up):
            self._ipv4_of.pop(ip := self._address_of(entry), None)
            if (old := self._by_ip.pop(ip, None)) is not None:
                self._by_host.pop(old[0], None)
        for entry in up:
            if not (ip := self._address_of(entry)):
                continue
            if self.version == 6:
                self._ipv4_of[ip] = entry.ip_number
            port = self._host_port(entry.bgp_port or self._settings.bgp_port)
            self._by_ip[ip] = (entry.underlay, port)
            if not self._node.shared_host:
                self._by_host[entry.underlay] = ip
                # It stays known when its entry expires, because its session may outlive that.
                if self._shortcut is not None and self._is_of_cluster(entry):
                    self._shortcut.nodes[entry.underlay] = ip
            self._names[ip] = entry.name
        if self._shortcut is not None:
            self._shortcut.nodes_changed()
        if self._daemon is not None:
            self._daemon.addresses_changed()
