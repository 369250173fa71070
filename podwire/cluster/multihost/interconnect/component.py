"""The interconnect, which makes other machines' nodes and servers appear on this one."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.cluster.multihost.interconnect import stand_ins
from podwire.cluster.multihost.interconnect.core.directory import Directory
from podwire.cluster.multihost.interconnect.core.services import MACHINES
from podwire.cluster.multihost.interconnect.datagrams import Datagrams
from podwire.cluster.multihost.interconnect.host_ports import HostPortExchange
from podwire.cluster.multihost.interconnect.layout import layout_of, own_host
from podwire.cluster.multihost.interconnect.mesh import Mesh
from podwire.cluster.multihost.interconnect.shared_ports import SHARED_ABOVE
from podwire.cluster.multihost.interconnect.streams import Streams
from podwire.cluster.multihost.link.identity import Identity, read_token
from podwire.cluster.multihost.link.listener import listen
from podwire.cluster.spec.roster import Roster
from podwire.cluster.state.sockets import PORT_LISTS
from podwire.emulator.base.control_methods import InterconnectMethod
from podwire.emulator.base.cpython.memory import use_default_tls_buffers
from podwire.emulator.base.errors import PeerError, UsageError
from podwire.emulator.base.open_files import raise_limit
from podwire.emulator.base.task_groups import start_if_open
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.host.sockets.control import ControlServer

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Iterable

    from podwire.cluster.multihost.core.messages import Application, LinkStatus, Welcome
    from podwire.cluster.multihost.interconnect.core.services import Kind, Offer, Service
    from podwire.cluster.multihost.link.link import Link
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.host.sockets.control import Call

# How often the links are reported without a change, and missing stand-ins are tried again.
TICK_S: Final = 1.0


async def run(plan: ClusterPlan, env: RoleEnv) -> None:
    """Run until cancelled; raises UsageError if this machine cannot be part of the cluster."""
    raise_limit()
    use_default_tls_buffers()
    async with SupervisorClient(plan.socket("supervisor")) as supervisor:
        rosters = supervisor.roster()
        roster = Roster.from_json(await anext(rosters))
        try:
            async with contextlib.AsyncExitStack() as stack, asyncio.TaskGroup() as group:
                interconnect = Interconnect(plan, env, roster, group, stack)
                await interconnect.start()
                await interconnect.follow(rosters)
        except* UsageError as errors:
            raise errors.exceptions[0] from None


class Interconnect:
    """Assembles the parts, and serves the control socket."""

    def __init__(
        self,
        plan: ClusterPlan,
        env: RoleEnv,
        roster: Roster,
        group: asyncio.TaskGroup,
        stack: contextlib.AsyncExitStack,
    ) -> None:
        """Tasks run in ``group``; ``stack`` closes the sockets."""
        assert plan.member is not None
        self._plan, self._member, self._env = plan, plan.member, env
        self._group, self._stack = group, stack
        self._layout = layout_of(plan)
        self._identity = Identity.load(plan.pki)
        self._directory = directory = Directory(self._member.name, self._layout, roster)
        self._mesh = mesh = Mesh(self._identity, self._member.first, env, self._spawn)
        mesh.on_link, mesh.on_change = self._attach, self._wake
        self._datagrams = Datagrams(mesh, directory, env.guard, own_host(plan))
        self._streams = Streams(mesh, directory, env, self._spawn, plan.socket("supervisor"))
        # The stand-ins for what each machine always has, and those for its nodes' host ports.
        self._fixed = stand_ins.StandIns(self._stand_in, env, stand_ins.available_files)
        self._host_ports = stand_ins.StandIns(self._stand_in, env, self._room_for_host_ports)
        lists = plan.sockets / PORT_LISTS
        self._exchange = HostPortExchange(mesh, directory, lists, self._set_host_ports)
        self._exchange.on_keys = self._streams.set_keys
        # The kinds and numbers of the ports at which one socket stands in for all nodes.
        self._shared: set[tuple[Kind, int]] = set()
        # Whether there have been so many remote nodes that ports are shared; it is never reset.
        self._has_many = False
        # Replaced by a new one after each change of the roster or the links.
        self._changed = asyncio.Event()
        for part in (self._datagrams, self._fixed, self._host_ports, mesh):
            stack.callback(part.close)

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None] | None:
        return start_if_open(self._group, work, name="gateway")

    async def start(self) -> None:
        """Open the stand-ins and the sockets, and try once to reach the first machine."""
        plan, mesh, roster = self._plan, self._mesh, self._directory.roster
        (plan.sockets / MACHINES).mkdir(mode=0o700, exist_ok=True)
        stand_ins.check_ports(self._layout, own_host(plan))
        stand_ins.check_files(self._layout, self._remote_nodes())
        mesh.apply(roster)
        self._set_fixed(mesh.peers)
        for problem in self._fixed.problems.values():
            raise UsageError(problem)
        await self._listen()
        handlers = {
            InterconnectMethod.LINKS: self._links,
            InterconnectMethod.SYNC: self._sync,
            InterconnectMethod.RELEASE: self._release,
        }
        control = ControlServer(cast("Any", handlers), self._env.log)
        self._stack.push_async_callback(control.close)
        await control.listen(str(plan.socket("gateway")))
        self._spawn(self._exchange.run())
        self._spawn(self._retry_stand_ins())
        self._spawn(
            mesh.report_links() if mesh.is_first else mesh.keep_first(await mesh.dial_first())
        )
        self._env.ready(f"machine {mesh.name}")

    async def _listen(self) -> None:
        if self._member.listen is None:
            return
        (host, port), mesh = self._member.listen, self._mesh
        try:
            listener = await listen(
                host,
                port,
                self._identity,
                mesh.is_known,
                mesh.accepted,
                self._enroll if mesh.is_first else None,
                functools.partial(read_token, self._plan.pki) if mesh.is_first else None,
            )
        except OSError as error:
            raise UsageError(f"cannot listen on {host}:{port}: {error.strerror or error}") from None
        self._stack.callback(listener.close)

    # -- the roster --------------------------------------------------------------------------------

    async def follow(self, rosters: AsyncIterator[dict[str, Any]]) -> None:
        """Apply each roster; raises PeerError when there are no more."""
        async for document in rosters:
            roster = Roster.from_json(document)
            changed = self._directory.apply(roster)
            self._mesh.apply(roster)
            self._set_fixed(changed)
            for machine in changed:
                self._set_host_ports(machine)
            if changed and self._fixed.problems:
                # An address or a name may have moved to a machine that was handled earlier.
                self._fixed.retry()
        raise PeerError("the supervisor no longer sends the roster")

    def _remote_nodes(self) -> int:
        members = self._directory.roster.members
        return sum(len(each.nodes) for each in members if each.name != self._member.name)

    def _set_fixed(self, machines: Iterable[str]) -> None:
        """Update the stand-ins of these machines, and begin to share ports if there are many."""
        nodes, sharable = self._remote_nodes(), self._layout.sharable
        # Each machine has one more for its supervisor, and the first has some for its servers.
        needed = (nodes + len(self._mesh.peers) + 1) * self._layout.sockets_per_node
        fits = needed <= stand_ins.available_files()
        if not self._has_many and nodes and (nodes > SHARED_ABOVE or not fits):
            self._has_many, self._shared = True, {*sharable}
            self._set_fixed(self._mesh.peers)
            for kind, port in sharable:
                half = self._streams if kind == "tcp" else self._datagrams
                try:
                    self._stack.callback(half.stand_in_for_all(port))
                except OSError as error:
                    self._env.log.warning("cannot share port %d: %s", port, error.strerror)
                    self._shared.remove((kind, port))
                    machines = {*machines, *self._mesh.peers}
        for machine in machines:
            wanted = self._directory.fixed_services(machine).items()
            rest = {at: offer for at, offer in wanted if (at.kind, at.port) not in self._shared}
            self._fixed.set(machine, rest)

    def _stand_in(self, machine: str, service: Service, offer: Offer) -> Callable[[], None]:
        half = self._streams if service.kind in ("tcp", "unix") else self._datagrams
        return half.stand_in(machine, service, offer)

    def _set_host_ports(self, machine: str) -> None:
        self._host_ports.set(machine, self._directory.host_services(machine))

    def _room_for_host_ports(self) -> int:
        # Half of the rest stays free for machines that join later.
        return min(stand_ins.MAX_HOST_PORTS, (stand_ins.available_files() - len(self._fixed)) // 2)

    async def _retry_stand_ins(self) -> None:
        while True:
            await asyncio.sleep(TICK_S)
            self._fixed.retry()
            self._host_ports.retry()

    async def _enroll(self, application: Application, host: str) -> Welcome:
        if application["machine"] not in self._directory.roster.by_name:
            stand_ins.check_files(self._layout, self._remote_nodes() + (application["nodes"] or 0))
        try:
            async with SupervisorClient(self._plan.socket("supervisor")) as supervisor:
                welcome = cast("Welcome", await supervisor.enroll(application, host))
        except PeerError as error:
            raise OSError(str(error)) from None
        # The applicant dials next, and must be known by then.
        await self._until_applied(welcome["roster"]["revision"])
        return welcome

    # -- links -------------------------------------------------------------------------------------

    def _attach(self, link: Link) -> None:
        link.on_datagram = functools.partial(self._datagrams.receive, link)
        link.on_stream = functools.partial(self._streams.connect, link)
        link.on_note = functools.partial(self._take_note, link)
        self._exchange.greet(link)

    def _take_note(self, link: Link, note: dict[str, Any]) -> None:
        if "ports" in note:
            self._exchange.take(link, note)
        elif link.peer == self._directory.roster.first.name:
            self._mesh.take_report(note)
        else:
            raise ValueError("only the first machine reports links")

    # -- the control socket ------------------------------------------------------------------------

    def _wake(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    async def _until_applied(self, revision: int) -> None:
        while self._directory.roster.revision < revision:
            await self._changed.wait()

    async def _sync(self, call: Call) -> None:
        await self._until_applied(call.param("revision", int))

    async def _release(self, call: Call) -> None:
        """Stop dropping this machine's datagrams after a reconnection; see ``Mesh.held_until``."""
        self._mesh.held_until = 0.0

    async def _links(self, call: Call) -> AsyncGenerator[list[LinkStatus]]:
        while True:
            changed = self._changed
            statuses = self._mesh.status()
            problems = {machine: text for (machine, _), text in self._fixed.problems.items()}
            for status in statuses:
                if status["machine"] in problems:
                    status["problem"] = problems[status["machine"]]
            yield statuses
            await wait_for_event(changed, TICK_S)
