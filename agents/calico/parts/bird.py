"""bird on a node: the BGP speaker with its control socket, BFD, and monitoring (BMP, MRT).

After ``birdc down`` it starts again, as calico-node's supervisor (runsv) does it.
"""

from __future__ import annotations

import asyncio
import dataclasses
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.config import BGP_PORT, BfdOptions
from podwire.agents.bird.core.events import PeerListChanged, SessionUp
from podwire.agents.bird.core.speaker import Speaker
from podwire.agents.bird.ctl.core.reply import Dialect
from podwire.agents.bird.ctl.server import BirdControl
from podwire.agents.bird.daemon import BirdDaemon
from podwire.agents.bird.emulated_tcp import EmulatedTcp
from podwire.agents.bird.netlink import NamespacePort
from podwire.agents.bird.session_notices import SessionNotices, hold_timers
from podwire.agents.calico.network import bird_ctl
from podwire.agents.calico.parts.readiness import until_established
from podwire.agents.calico.resources.net import bird_name
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.silence import SilenceLog, SilenceWatch
from podwire.emulator.host.sockets.listener import listen_tcp
from podwire.emulator.net.addr import format_ip, parse_address

if TYPE_CHECKING:
    import socket
    from collections.abc import Sequence

    from podwire.agents.bird.bfd_sessions import BfdSessions
    from podwire.agents.bird.core.config import BgpConfig, SpeakerConfig
    from podwire.agents.bird.core.events import Event
    from podwire.agents.bird.core.machine.kernel import KernelProtocol
    from podwire.agents.bird.core.states import State
    from podwire.agents.bird.ctl.core.show_daemon import BfdRow
    from podwire.agents.bird.observers import BmpClient, MrtLog, Taps
    from podwire.agents.calico.network import Calico
    from podwire.agents.node.underlay_map import UnderlayEntry
    from podwire.agents.pod_network import Machine
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.host.role import RoleEnv

_LOOPBACK: Final = 127
# How long a connection from an unknown neighbour is kept until the configuration contains it: a few
# times the longest pause of confd.
UNKNOWN_PEER_TIMEOUT_S: Final = 5.0
# Before bird starts again after `birdc down`, as runsv waits.
RESPAWN_S: Final = 1.0
# The file that ``mrtMessages`` writes, below the node's "/".
MRT_FILE: Final = "var/log/calico/{}/messages.mrt"


def bfd_options(settings: Calico) -> BfdOptions | None:
    """Return the BFD options of every session; None without BFD."""
    if (bfd := settings.bfd) is None:
        return None
    interval_s = bfd.interval_s
    return BfdOptions(interval_s, interval_s, multiplier=bfd.multiplier, graceful=bfd.graceful)


class NodeBird:
    """Keeps bird or bird6 running; neighbours are identified by their emulated addresses."""

    def __init__(self, settings: Calico, machine: Machine, version: int = 4) -> None:
        self._version = version
        self._name = bird_name(version)
        self._config = machine.config
        self._settings = settings
        self._kernel = machine.kernel
        self._sockets = machine.sockets
        # All sessions with other machines then cross the emulated links.
        self._is_routed = machine.config.topology.is_routed
        self._links = machine.links
        self._guard = machine.env.guard
        self._log = machine.env.log
        self._has_warned = False
        if machine.links is not None:
            machine.links.on_change.append(self._links_changed)
        self._speaker_config: SpeakerConfig | None = None
        self.configured = asyncio.Event()
        # Set with every configuration, as the port to listen on may have changed.
        self._reconfigured = asyncio.Event()
        self._established = asyncio.Event()
        # Opened before other nodes know of this one, and passed to the first run of bird.
        self._listener: socket.socket | None = self._listen()
        self._by_ip: dict[int, tuple[str, int]] = {}
        self._emulated = EmulatedTcp(machine.sockets, self._is_emulated, version=version)
        # Links are known by the nodes' IPv4 addresses.
        self._ipv4_of: dict[int, int] = {}
        self._by_host: dict[str, int] = {}
        self._names: dict[int, str] = {}
        if self._is_routed:
            self._names = {ip: each.name for ip, each in machine.config.topology.by_address.items()}
        self._has_run = False
        # Of the last run that has ended; its routes stay in the kernel.
        self._last_exporter: KernelProtocol | None = None
        # Of the current run; None between runs.
        self._daemon: BirdDaemon | None = None
        self._control: BirdControl | None = None
        self._bfd: BfdSessions | None = None
        self._bmp: BmpClient | None = None
        self._mrt: MrtLog | None = None
        self._notices: SessionNotices | None = None
        self._silence: SilenceWatch | None = None

    def close(self) -> None:
        """Close the listening socket if bird never ran."""
        if self._listener is not None:
            self._listener.close()
        self._emulated.close()

    def _host_port(self, port: int) -> int:
        """The host's sockets are IPv4, so bird6 uses the port after bird's."""
        return port if self._version == 4 else port % 65535 + 1

    def _listen(self) -> socket.socket:
        """Open BGP's socket: from now on the neighbours' connections wait in its backlog."""
        host, port = self._config.host, self._host_port(self._settings.bgp_port)
        try:
            return listen_tcp(host, port, guard=self._guard, what="BGP")
        except OSError as error:
            raise UsageError(f"{self._name} cannot listen on {host}:{port}: {error}") from None

    def configure(self, config: SpeakerConfig) -> None:
        """Take the configuration that confd computed."""
        if self._is_routed:
            config = dataclasses.replace(config, bgp=tuple(map(self._with_source, config.bgp)))
            self._warn_of_host_sessions(config)
        self._speaker_config = config
        self.configured.set()
        self._reconfigured.set()
        self._reconfigure()

    def _warn_of_host_sessions(self, config: SpeakerConfig) -> None:
        protected = (each for each in config.bgp if each.password or each.ttl_security)
        if not self._has_warned and any(each.neighbor >> 24 != _LOOPBACK for each in protected):
            self._has_warned = True
            self._log.warning(
                "BGP passwords and TTL security are not emulated on links: such sessions bypass "
                "the links between nodes, and cannot be established with routers"
            )

    def _with_source(self, session: BgpConfig) -> BgpConfig:
        """For ``sourceAddress: None``, use the node's address on the neighbor's link."""
        for nic in () if session.source_address else self._config.machine.interfaces:
            for address in nic.addresses:
                if session.neighbor in address.subnet:
                    bfd = bfd_options(self._settings)
                    return dataclasses.replace(session, source_address=address.ip, bfd=bfd)
        return session

    def _reconfigure(self) -> None:
        daemon, control, config = self._daemon, self._control, self._speaker_config
        if daemon is None or control is None or config is None:
            return
        if not daemon.gate.holds(self._reconfigure):
            control.configure(config)

    async def run(self, env: RoleEnv) -> None:
        """Run until cancelled, from the first configuration on."""
        await self.configured.wait()
        while True:
            recover, self._has_run = self._has_run, True
            await self._run_once(env, recover=recover)
            await asyncio.sleep(RESPAWN_S)

    def sessions(self) -> dict[str, State] | None:
        """Return the state of each enabled session by neighbour; None if bird does not run."""
        if self._daemon is None:
            return None
        peers = (each for each in self._daemon.speaker.peers.values() if not each.config.disabled)
        return {format_ip(peer.config.neighbor): peer.state for peer in peers}

    def wants(self) -> Wants:
        """Return bird's routes and sessions."""
        from podwire.agents.bird.wants import bird_sessions, bird_wants

        if self._daemon is None:
            return bird_wants(self._last_exporter, [])
        speaker, now = self._daemon.speaker, self._daemon.loop.time()
        sessions = bird_sessions(speaker.peers.values(), self._bfd_rows(), now)
        return bird_wants(speaker.local.kernel, sessions)

    def prepare_kill(self) -> None:
        """End the sessions without a NOTIFICATION, as the death of the process would."""
        if self._daemon is not None:
            self._daemon.leave_for_restart()

    async def _run_once(self, env: RoleEnv, *, recover: bool) -> None:
        """Run bird until it is stopped; raises UsageError if the port is in use."""
        assert self._speaker_config is not None
        try:
            self._start_observers(env)
            await self._run_speaker(env, recover=recover)
        finally:
            self._stop()

    async def _run_speaker(self, env: RoleEnv, *, recover: bool) -> None:
        assert self._speaker_config is not None
        now = asyncio.get_running_loop().time()
        speaker = Speaker(
            self._speaker_config,
            env.rng,
            now=now,
            kernel=NamespacePort(self._kernel.root, self._version),
            tap=self._tap(),
            recover=recover,
        )
        listener, self._listener = self._listener or self._listen(), None
        daemon = self._daemon = BirdDaemon(
            speaker,
            env.log,
            listen=listener,
            resolve=self._resolve,
            name_of=self._name_of,
            local_host=self._config.host,
            on_event=self._event,
            patience_s=UNKNOWN_PEER_TIMEOUT_S,
            # A node whose underlay entry is not read yet, or has expired while it was starved.
            is_expected=lambda host: host not in self._by_host and self._config.is_node(host),
            emulated=self._emulated,
            host_port=self._host_port,
            gate=env.gate,
        )
        if self._config.port_lists is not None and self._version == 4:
            from podwire.agents.node.gateway.port_list import KEYS, PortList

            keys = PortList(self._config.port_lists, self._config.host + KEYS, env.log)
            daemon.on_keys = lambda by_host: keys.write([*by_host.items()])
            keys.write([])
        self._notices = SessionNotices(speaker, env.log_event, self._described)
        self._silence = SilenceWatch(
            SilenceLog(env.log, "BGP hold timer", "the session closes"),
            lambda: hold_timers(speaker, self._short_name),
            env.gate,
        )
        control = self._control = BirdControl(
            daemon,
            path=bird_ctl(self._config.control_socket, self._version),
            config_name=f"/etc/calico/confd/config/{self._name}.cfg",
            read_config=lambda: self._speaker_config,
            clock=env.clock,
            log=env.log,
            root=self._config.root,
            dialect=Dialect(self._settings.bird_dialect),
            bfd_rows=self._bfd_rows,
            guard=self._guard,
        )
        self._last_exporter = None
        if self._mrt is not None:
            self._mrt.attach(speaker)
        async with asyncio.TaskGroup() as group:
            tasks = [
                group.create_task(self._wait_for_peers(env, daemon), name="calico.bgp.ready"),
                group.create_task(self._follow_port(env, daemon), name="bird.listen"),
                group.create_task(control.run(), name="bird.ctl"),
            ]
            if self._bmp is not None:
                self._bmp.attach(speaker, daemon.ports)
                tasks.append(group.create_task(self._bmp.run(), name="bird.bmp"))
            await daemon.run()
            for task in tasks:
                task.cancel()

    async def _follow_port(self, env: RoleEnv, daemon: BirdDaemon) -> None:
        """Also listen on the configured port.  For 179, other nodes use this node's ``bgpPort``."""
        known = (BGP_PORT, self._settings.bgp_port)
        port = BGP_PORT
        while True:
            assert self._speaker_config is not None
            wanted = self._speaker_config.listen_port
            if wanted != port:
                port = wanted
                host, real, listener = self._config.host, self._host_port(port), None
                try:
                    if port not in known:
                        listener = listen_tcp(host, real, guard=self._guard, what="BGP")
                except OSError as error:
                    env.log.warning("%s cannot listen on %s:%s: %s", self._name, host, real, error)
                await daemon.listen_also(listener)
                daemon.listen_emulated(port)
            self._reconfigured.clear()
            await self._reconfigured.wait()

    def _start_observers(self, env: RoleEnv) -> None:
        """Start BFD, BMP and MRT if configured; their modules are imported only then."""
        settings = self._settings
        if settings.bfd is not None and (self._is_routed or self._version == 6):
            from podwire.agents.bird.emulated_bfd import EmulatedBfd

            self._bfd = EmulatedBfd(
                self._sockets,
                env.rng,
                env.log,
                on_down=self._bfd_down,
                interface_to=self._interface_to,
                version=self._version,
                gate=env.gate,
                describe=self._short_name,
            )
            self._bfd.start()
        elif settings.bfd is not None:
            from podwire.agents.bird.bfd_daemon import BfdDaemon

            self._bfd = BfdDaemon(
                self._config.host,
                env.rng,
                env.log,
                resolve=self._bfd_host_of,
                name_of=self._name_of,
                on_down=self._bfd_down,
                guard=env.guard,
                is_node=self._config.is_node,
                gate=env.gate,
                describe=self._short_name,
            )
            self._bfd.start()
        if settings.bmp is not None or settings.mrt_messages:
            from podwire.agents.bird.observers import BmpClient, MrtLog

            if settings.bmp is not None:
                self._bmp = BmpClient(settings.bmp, env.clock, env.log)
            if settings.mrt_messages:
                try:
                    self._mrt = MrtLog(
                        self._config.root / MRT_FILE.format(self._name), env.clock, env.log
                    )
                except OSError as error:
                    env.log.warning("mrt: %s: %s", error.filename, error.strerror)

    def _tap(self) -> BmpClient | MrtLog | Taps | None:
        taps = [tap for tap in (self._bmp, self._mrt) if tap is not None]
        if not taps:
            return None
        from podwire.agents.bird.observers import Taps

        return taps[0] if len(taps) == 1 else Taps(taps)

    def _stop(self) -> None:
        if self._daemon is not None:
            self._last_exporter = self._daemon.speaker.local.kernel
        if self._bfd is not None:
            self._bfd.close()
        if self._mrt is not None:
            self._mrt.close()
        self._daemon = self._control = self._bfd = self._bmp = self._mrt = None
        if self._silence is not None:
            self._silence.close()
        self._notices = self._silence = None

    # -- events ------------------------------------------------------------------------------------

    def _event(self, event: Event) -> None:
        if isinstance(event, SessionUp):
            self._established.set()
            if self._silence is not None:
                self._silence.peer_added()
        elif isinstance(event, PeerListChanged):
            self._established.set()
        for watcher in (self._notices, self._control, self._bfd, self._bmp, self._mrt):
            if watcher is not None:
                watcher.event(event)

    def _bfd_down(self, neighbor: int) -> None:
        daemon = self._daemon
        if daemon is not None:
            daemon.speaker.bfd_down(neighbor, now=daemon.loop.time())
            daemon.after_input()

    def _interface_to(self, neighbor: int) -> str:
        return "" if self._daemon is None else self._daemon.speaker.local.interface_to(neighbor)

    def _bfd_rows(self) -> Sequence[BfdRow]:
        return () if self._bfd is None else self._bfd.rows()

    async def _wait_for_peers(self, env: RoleEnv, daemon: BirdDaemon) -> None:
        if pending := await until_established(daemon.speaker, self._established):
            env.log.warning("BGP not established with %s", ", ".join(pending))
        env.ready(f"{self._name} is listening for BGP")

    # -- neighbours --------------------------------------------------------------------------------

    def _resolve(self, ip: int) -> tuple[str, int] | None:
        if ip >> 24 == _LOOPBACK:
            return format_ip(ip), self._settings.bgp_port
        return self._by_ip.get(ip)

    def _is_emulated(self, ip: int) -> bool:
        """True for nodes if the session's packets take the emulated network."""
        if self._is_routed:
            return ip >> 24 != _LOOPBACK
        links = self._links
        is_broken = links is not None and links.are_impaired(self._ipv4_of.get(ip, ip))
        return ip in self._by_ip and (self._config.emulates_control or is_broken)

    def _links_changed(self) -> None:
        """Let sessions over the host's network fall silent whose links were cut."""
        if self._daemon is None or self._links is None:
            return
        is_deaf_to = self._links.is_deaf_to
        self._daemon.set_silent(
            {host for host, ip in self._by_host.items() if is_deaf_to(self._ipv4_of.get(ip, ip))}
        )

    def _bfd_host_of(self, ip: int) -> str | None:
        """The real address of a neighbour; None if the packet to it gets lost."""
        found = self._resolve(ip)
        if found is None or (self._links is not None and self._links.lose_next(ip)):
            return None
        return found[0]

    def _name_of(self, host: str) -> int | None:
        known = self._by_host.get(host)
        return parse_address(host) if known is None else known

    def _short_name(self, ip: int) -> str:
        return self._names.get(ip) or format_ip(ip)

    def _described(self, ip: int) -> str:
        name, address = self._names.get(ip), format_ip(ip)
        return address if name is None else f"{name} ({address})"

    def _address_of(self, entry: UnderlayEntry) -> int:
        """A node's emulated address of this speaker's family; 0 if it has none."""
        if self._version == 4:
            return entry.ip_number
        return parse_address(entry.ip6) if entry.ip6 else 0

    def peers_changed(self, up: list[UnderlayEntry], gone: list[UnderlayEntry]) -> None:
        """Update the real addresses at which the other nodes' BGP speakers listen."""
        for entry in gone:
            self._by_ip.pop(ip := self._address_of(entry), None)
            self._ipv4_of.pop(ip, None)
            self._by_host.pop(entry.underlay, None)
        for entry in up:
            if not (ip := self._address_of(entry)):
                continue
            if self._version == 6:
                self._ipv4_of[ip] = entry.ip_number
            port = self._host_port(entry.bgp_port or self._settings.bgp_port)
            self._by_ip[ip] = (entry.underlay, port)
            self._by_host[entry.underlay] = ip
            self._names[ip] = entry.name
        if self._daemon is not None:
            self._daemon.addresses_changed()
