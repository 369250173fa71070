"""A BGP speaker whose sessions, and their BFD, all use a machine's emulated network."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.agents.bird.core.events import SessionDown, SessionUp
from podwire.agents.bird.core.speaker import Speaker
from podwire.agents.bird.daemon import BirdDaemon
from podwire.agents.bird.emulated_tcp import EmulatedTcp
from podwire.agents.bird.netlink import NamespacePort
from podwire.agents.bird.session_notices import SessionNotices, hold_timers
from podwire.emulator.base.silence import SilenceLog, SilenceWatch
from podwire.emulator.host.control.wants import restart_command
from podwire.emulator.net.addr import format_ip, ip_version, parse_address

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from podwire.agents.bird.bfd_sessions import BfdSessions
    from podwire.agents.bird.core.config import SpeakerConfig
    from podwire.agents.bird.core.events import Event, MessageTap
    from podwire.agents.bird.core.machine.kernel import KernelProtocol
    from podwire.agents.bird.ctl.core.show_daemon import BfdRow
    from podwire.agents.bird.netlink import RoutingNamespace
    from podwire.emulator.host.control.reasons import Question, Reason
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.aio.stack import StackNetwork


class WireSpeaker:
    """A daemon that can run repeatedly; each run starts with new state.

    Without a ``namespace`` it installs no routes.  ``name_of`` names a neighbor in the log, or
    returns "".  A session's ``source_address`` is the address that it connects from.  It listens
    and installs routes for ``config.afi``, so a dual-stack machine runs two.
    """

    def __init__(
        self,
        network: StackNetwork,
        config: SpeakerConfig,
        *,
        listens: bool = False,
        namespace: RoutingNamespace | None = None,
        name_of: Callable[[int], str] = format_ip,
    ) -> None:
        self.config = config
        self._network = network
        self._listens = listens
        self.version = config.afi.version
        self._port = None if namespace is None else NamespacePort(namespace, self.version)
        self._name_of = name_of
        # Of the last run; after a crash its routes stay in the kernel.
        self._exporter: KernelProtocol | None = None
        self._daemon: BirdDaemon | None = None
        self._bfd: BfdSessions | None = None
        # For the map's viewers; ``update_tap`` applies a change.
        self.watchers: list[MessageTap] = []

    @property
    def speaker(self) -> Speaker | None:
        """The state of the current run; None between runs."""
        return None if self._daemon is None else self._daemon.speaker

    def configure(self, config: SpeakerConfig) -> None:
        """Apply another configuration; unchanged sessions stay up."""
        self.config = config
        self._reconfigure()

    def _reconfigure(self) -> None:
        if self._daemon is not None and not self._daemon.gate.holds(self._reconfigure):
            self._apply(self._daemon)

    def prepare_kill(self) -> None:
        """End the sessions without a NOTIFICATION, as the death of the process would."""
        if self._daemon is not None:
            self._daemon.leave_for_restart()

    def wants(self, daemon: str) -> Wants:
        """Return the routes and sessions, as those of the unit ``daemon``."""
        from podwire.agents.bird.wants import bird_sessions, bird_wants

        sessions = []
        if self._daemon is not None:
            peers, now = self._daemon.speaker.peers.values(), self._daemon.loop.time()
            sessions = bird_sessions(peers, self.bfd_rows(), now)
        for each in sessions:
            each["daemon"] = daemon
        wants = bird_wants(self._exporter, sessions)
        return wants._replace(daemon=daemon, restart=restart_command(daemon))

    def reasons(self, question: Question, machine: str) -> list[Reason]:
        """Return what birdc has changed about the routes to an address."""
        from podwire.agents.bird.core.reasons import disabled_protocols

        ip = parse_address(question.address)
        if self.speaker is None or ip_version(ip) != self.version:
            return []
        return disabled_protocols(self.speaker, machine, ip, forwards=machine in question.path)

    def update_tap(self) -> None:
        """Give the running speaker the current ``watchers``."""
        if self.speaker is not None:
            self.speaker.set_tap(self._tap())

    def _tap(self) -> MessageTap | None:
        taps = self._taps()
        if not taps:
            return None
        from podwire.agents.bird.observers import Taps

        return taps[0] if len(taps) == 1 else Taps(taps)

    def bfd_rows(self) -> Sequence[BfdRow]:
        """Return the BFD sessions."""
        return () if self._bfd is None else self._bfd.rows()

    async def run(self, env: RoleEnv) -> None:
        """Run until cancelled or shut down; the peers then get a Cease."""
        speaker = self._make_speaker(env, asyncio.get_running_loop().time())
        self._exporter = speaker.local.kernel
        notices = SessionNotices(speaker, env.log_event, self._described)
        log = SilenceLog(env.log, "BGP hold timer", "the session closes")
        silence = SilenceWatch(log, lambda: hold_timers(speaker, self.short_name), env.gate)

        def on_event(event: Event) -> None:
            notices.event(event)
            if isinstance(event, SessionUp | SessionDown) and event.peer in speaker.peers:
                neighbor = self.short_name(speaker.peers[event.peer].config.neighbor)
                why = event.reason if isinstance(event, SessionDown) else ""
                env.note_state("BGP", neighbor, is_up=isinstance(event, SessionUp), why=why)
            if isinstance(event, SessionUp):
                silence.peer_added()
            if self._bfd is not None:
                self._bfd.event(event)
            self._event(event)

        try:
            if self.config.bfd is not None:
                self._bfd = self._make_bfd(env, speaker)
                self._bfd.start()
            self._daemon = self._make_daemon(env, speaker, on_event)
            await self._serve(env, self._daemon)
        finally:
            silence.close()
            if self._bfd is not None:
                self._bfd.close()
            self._daemon = self._bfd = None

    # For subclasses

    def _make_speaker(self, env: RoleEnv, now: float) -> Speaker:
        return Speaker(self.config, env.rng, now=now, kernel=self._port, tap=self._tap())

    def _taps(self) -> list[MessageTap]:
        """Return everything that observes the speaker's messages."""
        return self.watchers.copy()

    def _make_daemon(
        self, env: RoleEnv, speaker: Speaker, on_event: Callable[[Event], None]
    ) -> BirdDaemon:
        return BirdDaemon(
            speaker, env.log, listen=None, on_event=on_event, emulated=self._tcp(env), gate=env.gate
        )

    def _apply(self, daemon: BirdDaemon) -> None:
        """Give the running daemon the current configuration."""
        daemon.configure(self.config)

    def _tcp(self, env: RoleEnv) -> EmulatedTcp:
        return EmulatedTcp(
            self._network, lambda neighbor: True, listens=self._listens, version=self.version
        )

    async def _serve(self, env: RoleEnv, daemon: BirdDaemon) -> None:
        await daemon.run()

    def _event(self, event: Event) -> None:
        """Handle an event of the speaker."""

    def _make_bfd(self, env: RoleEnv, speaker: Speaker) -> BfdSessions:
        from podwire.agents.bird.emulated_bfd import EmulatedBfd

        return EmulatedBfd(
            self._network,
            env.rng,
            env.log,
            on_down=self._bfd_down,
            interface_to=speaker.interface_to,
            gate=env.gate,
            describe=self.short_name,
            version=self.version,
        )

    # Inside

    def _bfd_down(self, neighbor: int) -> None:
        if (daemon := self._daemon) is not None:
            daemon.do(lambda: daemon.speaker.bfd_down(neighbor, now=daemon.loop.time()))

    def short_name(self, ip: int) -> str:
        return self._name_of(ip) or format_ip(ip)

    def _described(self, ip: int) -> str:
        name, address = self.short_name(ip), format_ip(ip)
        return address if name == address else f"{name} ({address})"
