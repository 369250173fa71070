"""The control methods with which the first machine's supervisor changes the roster."""

from __future__ import annotations

import asyncio
import ipaddress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.cluster.multihost.core.admission import (
    Admission,
    find_member,
    with_member,
    without_member,
    without_node,
)
from podwire.cluster.multihost.first.presence import Presence
from podwire.cluster.spec.names import LAPTOP
from podwire.cluster.spec.plan import spare_hosts
from podwire.cluster.spec.roster import Member
from podwire.cluster.state.roster_file import shared_request, supervisor_socket
from podwire.cluster.state.stored import read_record
from podwire.cluster.supervisor.membership import release_node
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.control_methods import SupervisorMethod
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.version import VERSION
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.net.addr import MAX_PORT, join_host_port

if TYPE_CHECKING:
    import logging
    from collections.abc import Coroutine, Mapping

    from podwire.cluster.multihost.core.messages import Application, Welcome
    from podwire.cluster.multihost.keeper import RosterKeeper
    from podwire.cluster.multihost.sharing.peers import Peers
    from podwire.cluster.spec.roster import Roster
    from podwire.cluster.supervisor.daemon import Supervisor
    from podwire.emulator.host.sockets.control import Call, Handler


# What a member gets besides its own certificates: its nodes' tokens, and the administrator's.
SHARED_FILES: Final = ("tokens.csv", "admin.crt", "admin.key")
MACHINE_CA: Final = "machine-ca.crt"
# How long another machine may take to stop one node.
RETIRE_TIMEOUT_S: Final = 10.0
_APPLICATION: Final[Mapping[str, Any]] = {
    "machine": str,
    "nodes": int | None,
    "release": str,
    "port": int,
    "request": bytes,
    "kubelet_request": bytes,
}


class RosterEditor:
    """Admits and removes machines and nodes, one change at a time."""

    def __init__(
        self, supervisor: Supervisor, keeper: RosterKeeper, peers: Peers, log: logging.Logger
    ) -> None:
        plan = supervisor.plan
        record = read_record(plan.directory)
        assert record is not None
        self._supervisor = supervisor
        self._keeper = keeper
        self._peers = peers
        self._log = log
        self._admission = Admission(plan.spec, plan.loopback_range)
        self._shared = shared_request(record.request, plan.loopback_range)
        self._presence = Presence(plan.socket("gateway"))
        self._deciding = asyncio.Lock()
        self._changes: set[asyncio.Task[Any]] = set()
        self.handlers: dict[str, Handler] = {
            SupervisorMethod.ENROLL: self._enroll,
            SupervisorMethod.REMOVE_MACHINE: self._remove_machine,
            SupervisorMethod.ADD_NODE: self._add_node,
            SupervisorMethod.REMOVE_NODE: self._remove_node,
        }

    async def run(self) -> None:
        """Follow the interconnect until cancelled."""
        await self._presence.run()

    async def _change[T](self, change: Coroutine[Any, Any, T]) -> T:
        """Run a change after the earlier ones, and finish it even if the caller disconnects."""

        async def in_turn() -> T:
            async with self._deciding:
                return await change

        task = asyncio.create_task(in_turn(), name="roster.change")
        self._changes.add(task)
        task.add_done_callback(self._changes.discard)
        await asyncio.wait((task,))
        return task.result()

    def _supervisor_of(self, machine: str) -> SupervisorClient:
        return SupervisorClient(supervisor_socket(self._supervisor.plan, machine))

    def _is_reachable(self, machine: str) -> bool:
        return machine == self._keeper.roster.first.name or self._presence.is_linked(machine)

    async def _enroll(self, call: Call) -> Welcome:
        """Serve an inquiry or an application; a known name is admitted only if it is not in use."""
        application = _checked(call.param("application", dict))
        name, host = application["machine"], call.param("host", str)
        if not application["request"]:
            # An inquiry: the machine checks that it can run this cluster before it applies.
            authority = self._supervisor.plan.pki / MACHINE_CA
            return self._welcome({MACHINE_CA: authority.read_bytes()})
        address = _direct_address(host, application["port"])
        applicant = Member(name, (), address, "", VERSION)
        while True:
            known = self._keeper.roster.by_name.get(name)
            if known is not None:
                # What would be rejected anyway does not wait.
                self._admission.admit(self._keeper.roster, applicant, application["nodes"])
                if await self._presence.is_alive(name):
                    raise UsageError(
                        f"a machine called {name!r} is already running in this cluster; choose "
                        "another name with --machine"
                    )
            if welcome := await self._change(self._admit(application, applicant, known)):
                self._log.info("machine %s joins from %s", name, host)
                return welcome

    async def _admit(
        self, application: Application, applicant: Member, lost: Member | None
    ) -> Welcome | None:
        """Admit a machine in place of the ``lost`` one; None if another was admitted meanwhile."""
        # Imported here, so that the zygote does not share the certificate library.
        from podwire.cluster.multihost.link.enrollment import sign_application

        plan, before = self._supervisor.plan, self._keeper.roster
        if before.by_name.get(applicant.name) != lost:
            return None
        admitted = self._admission.admit(before, applicant, application["nodes"])
        member = admitted.by_name[applicant.name]
        hosts = [node.host for node in member.nodes] + spare_hosts(plan.loopback_range, member.slot)
        signed = sign_application(plan.pki, application, dict.fromkeys(hosts))
        files = {name: (plan.pki / name).read_bytes() for name in SHARED_FILES}
        roster = with_member(before, replace(member, fingerprint=signed.fingerprint))
        await self._keeper.apply(roster)
        self._presence.expect(member.name)
        return self._welcome({**files, **signed.files})

    def _welcome(self, files: dict[str, bytes]) -> Welcome:
        plan = self._supervisor.plan
        return {
            "cluster": plan.spec.name,
            "loopback_range": plan.loopback_range,
            "spec": self._shared,
            "roster": self._keeper.roster.to_json(),
            "files": files,
        }

    async def _add_node(self, call: Call) -> str:
        """Add a node to a machine; see ``NodeChanges`` for the other parameters."""
        machine = call.param("machine", str, self._keeper.roster.first.name)
        wanted = (call.param("node", str), call.param("ip", str))
        following = [(str(name), "") for name in call.param("following", list, [])]
        if not self._supervisor.was_up:
            raise UsageError(f"cluster {self._supervisor.plan.spec.name!r} is still starting")
        await self._peers.check_responsive(machine)
        name = await self._change(self._add(machine, [wanted, *following]))
        async with self._supervisor_of(machine) as owner:
            await owner.await_node(name)
        return name

    async def _add(self, machine: str, additions: list[tuple[str, str]]) -> str:
        """Add the first of these nodes, if all of them can be added."""
        rosters = [self._keeper.roster]
        for name, ip in additions:
            if name == LAPTOP:
                raise UsageError(f"name: {LAPTOP!r} is reserved; choose another")
            rosters.append(self._admission.add_node(rosters[-1], machine, name, ip))
        if not self._is_reachable(machine):
            raise UsageError(f"machine {machine} is not connected; see '{suggest('machines')}'")
        await self._keeper.apply(rosters[1])
        return rosters[1].by_name[machine].nodes[-1].name

    async def _remove_node(self, call: Call) -> str | None:
        name = call.param("node", str)
        volumes = {name: [str(path) for path in call.param("volumes", list, [])]}

        async def remove() -> list[str]:
            before = self._keeper.roster
            after = without_node(before, name)
            return await self._shrink(after, before.by_node[name].name, volumes)

        return "; ".join(await self._change(remove())) or None

    async def _remove_machine(self, call: Call) -> list[str]:
        name, kept = call.param("machine", str), call.param("volumes", dict, {})

        async def remove() -> list[str]:
            before = self._keeper.roster
            nodes = find_member(before, name).nodes
            volumes = {node.name: kept.get(node.name, []) for node in nodes}
            warnings = await self._shrink(without_member(before, name), name, volumes)
            self._presence.forget(name)
            self._log.info("machine %s was removed", name)
            return warnings

        return await self._change(remove())

    async def _shrink(
        self, roster: Roster, machine: str, volumes: dict[str, list[str]]
    ) -> list[str]:
        """Stop a machine's nodes, the keys of ``volumes``, and apply the roster without them."""
        plan, warnings = self._supervisor.plan, []
        try:
            async with (
                asyncio.timeout(RETIRE_TIMEOUT_S * (1 + len(volumes))),
                self._supervisor_of(machine) as owner,
            ):
                await owner.retire_nodes(volumes)
        except PodwireError, OSError:
            if volumes:
                warnings.append(f"machine {machine} does not respond; files of its nodes remain")
        # While the roster has the nodes, no new one can take their addresses and subnets.
        for node in plan.all_nodes:
            if node.spec.name in volumes and (warning := await release_node(plan, node)):
                warnings.append(warning)
                break  # each further attempt would wait as long
        await self._keeper.apply(roster)
        return warnings


def _checked(application: dict[str, Any]) -> Application:
    for name, kind in _APPLICATION.items():
        if name not in application or not isinstance(application[name], kind):
            raise UsageError(f"the request to join has no valid field {name!r}")
    if not 0 <= application["port"] <= MAX_PORT:
        raise UsageError("the request to join has no valid field 'port'")
    return cast("Application", application)


def _direct_address(host: str, port: int) -> str:
    """Where other machines may dial an applicant; a loopback address is that of a forwarder."""
    is_direct = port and not ipaddress.ip_address(host).is_loopback
    return join_host_port(host, port) if is_direct else ""
