"""A router's BGP speaker for one IP version, and its control socket."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.agents.bird.core.config import BGP_PORT, BfdOptions
from podwire.agents.bird.core.errors import CEASE, CEASE_ADMIN_SHUTDOWN, CEASE_DECONFIGURED
from podwire.agents.bird.core.events import SessionDown, SessionUp
from podwire.agents.bird.ctl.client import client_command
from podwire.agents.bird.ctl.core.reply import Dialect
from podwire.agents.bird.ctl.server import BirdControl
from podwire.agents.bird.screened_tcp import ScreenedTcp
from podwire.agents.bird.wire_speaker import WireSpeaker
from podwire.agents.router.core.config import RouterConfigs
from podwire.agents.router.core.convergence import has_exchanged, updates_received
from podwire.emulator.host.control.wants import FORWARDING_OF
from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.agents.bird.core.config import BgpConfig
    from podwire.agents.bird.core.events import Event
    from podwire.agents.bird.daemon import BirdDaemon
    from podwire.agents.bird.emulated_tcp import EmulatedTcp
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.control.wants import Wants
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.net.aio.stack import StackNetwork
    from podwire.emulator.net.stack.kernel import Kernel

# Where Debian's bird2 has its control socket.
SOCKETS: Final = ("/run/bird/bird{}.ctl", "/var/run/bird/bird{}.ctl")
# The delay before bird starts again after `birdc down`, as with systemd's Restart=always.
RESPAWN_S: Final = 1.0
# Sessions with machines that are not routers; a /24 has fewer addresses.
MAX_ACCEPTED: Final = 1024
# The start of a cluster gives up on a router whose sessions make no progress for this long.
STALL_S: Final = 8.0
POLL_S: Final = 0.02
_FAREWELLS: Final = (bytes((CEASE, CEASE_ADMIN_SHUTDOWN)), bytes((CEASE, CEASE_DECONFIGURED)))


class RouterBird(WireSpeaker):
    """The BGP daemon of one router."""

    def __init__(
        self,
        node: NodeConfig,
        kernel: Kernel,
        network: StackNetwork,
        name_of: Callable[[int], str],
        version: int = 4,
    ) -> None:
        bfd = None
        if (settings := node.pod_network.bfd_settings()) is not None:
            interval_s, multiplier = settings
            bfd = BfdOptions(interval_s, interval_s, multiplier=multiplier)
        self._configs = RouterConfigs(node.topology, node.name, bfd, version)
        super().__init__(network, self._configs.speaker(), namespace=kernel.root, name_of=name_of)
        self._node = node
        self._kernel = kernel
        self._suffix = suffix = "" if version == 4 else "6"
        self._socket = node.control_socket.with_suffix(f".bird{suffix}.ctl")
        birdc = client_command(self._socket, tuple(each.format(suffix) for each in SOCKETS))
        self.commands = {f"birdc{suffix}": birdc, f"birdcl{suffix}": birdc}
        self._accepted: dict[int, BgpConfig] = {}
        self._control: BirdControl | None = None
        self._is_link_check_due = False
        self._has_stalled = False
        # How often a session has come up.
        self._sessions_up = 0

    async def run(self, env: RoleEnv) -> None:
        """Run until cancelled."""
        while True:
            self._accepted = {}
            self.config = self._configs.speaker()
            await super().run(env)
            await asyncio.sleep(RESPAWN_S)

    def wants(self, daemon: str) -> Wants:
        """Return the routes and sessions; BFD is optional for a neighbor that is not a router."""
        wants = super().wants(daemon)
        sessions = [
            each
            for each in wants.sessions
            if each["protocol"] == "BGP"
            or each["up"]
            or self._is_speaker(parse_address(each["address"]))
        ]
        return wants._replace(sessions=sessions, sysctls=[FORWARDING_OF[self.version]])

    def _is_speaker(self, address: int) -> bool:
        """Whether Podwire's speaker runs on a router at this address."""
        machine = self._node.topology.by_address.get(address)
        return machine is not None and machine.speaks_bgp

    async def until_settled(self, is_down: Callable[[], bool]) -> int:
        """Wait until the sessions are up and idle; return a count that grows with each update."""
        loop, count, changed_at = asyncio.get_running_loop(), -1, 0.0
        while True:
            speaker = self.speaker
            latest = 0 if speaker is None else self._sessions_up + updates_received(speaker)
            if latest != count:
                count, changed_at = latest, loop.time()
            self._has_stalled |= loop.time() - changed_at > STALL_S
            if is_down() or self._has_stalled or self._is_idle():
                return count
            await asyncio.sleep(POLL_S)

    def _is_idle(self) -> bool:
        if self.speaker is None or not has_exchanged(self.speaker, self._is_speaker):
            return False
        # Updates that are not acknowledged may still be on a link with a delay.
        return not any(
            each.send_queue and BGP_PORT in (each.local.port, each.remote.port)
            for each in self._network.sockets.established().values()
        )

    def _tcp(self, env: RoleEnv) -> EmulatedTcp:
        return ScreenedTcp(self._network, env.gate, self._admit, self.version)

    async def _serve(self, env: RoleEnv, daemon: BirdDaemon) -> None:
        self._control = control = BirdControl(
            daemon,
            path=self._socket,
            read_config=lambda: self.config,
            clock=env.clock,
            log=env.log,
            root=self._node.root,
            dialect=Dialect.BIRD2,
            config_name=f"/etc/bird/bird{self._suffix}.conf",
            bfd_rows=self.bfd_rows,
            guard=env.guard,
        )
        self._kernel.watchers.append(self._kernel_changed)
        try:
            async with asyncio.TaskGroup() as group:
                serving = group.create_task(control.run(), name="bird.ctl")
                await daemon.run(lambda: env.ready("bird is listening for BGP"))
                serving.cancel()
        finally:
            self._kernel.watchers.remove(self._kernel_changed)
            self._control = None

    def _admit(self, address: int, asn: int) -> bool:
        assert self.speaker is not None
        known, peers = self._accepted.get(address), self.speaker.peers_at(address)
        if address in self._configs.routers or any(peer.config.peer_as == asn for peer in peers):
            return True
        if any(peer.session is not None for peer in peers):
            return False
        session = self._configs.accepted(address, asn, self._name_of(address))
        if session is None or (known is None and len(self._accepted) >= MAX_ACCEPTED):
            return False
        self._accepted[address] = session
        self._apply_accepted()
        return True

    def _apply_accepted(self) -> None:
        self.config = self._configs.speaker(self._accepted.values())
        if self._control is not None:
            self._control.configure(self.config)

    def _event(self, event: Event) -> None:
        if self._control is not None:
            self._control.event(event)
        if isinstance(event, SessionUp):
            self._sessions_up += 1
        elif isinstance(event, SessionDown) and event.received:
            leaving = [ip for ip, each in self._accepted.items() if each.name == event.peer]
            # A neighbor that has left on purpose is not a failed session.
            if leaving and event.notification.startswith(_FAREWELLS):
                del self._accepted[leaving[0]]
                asyncio.get_running_loop().call_soon(self._apply_accepted)

    def _kernel_changed(self) -> None:
        if not self._is_link_check_due:
            self._is_link_check_due = True
            asyncio.get_running_loop().call_soon(self._check_links)

    def _check_links(self) -> None:
        """Scan immediately when an interface changes, as BIRD does on netlink's notification."""
        self._is_link_check_due = False
        daemon, port = self._daemon, self._port
        if daemon is None or port is None or port.interfaces() == daemon.speaker.local.interfaces:
            return
        daemon.do(lambda: daemon.speaker.kernel_changed(now=daemon.loop.time()))
