"""Combines a supervisor's own state with the other machines' reports."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from podwire.cluster.spec.names import LAPTOP, SPANNING_ROLES
from podwire.cluster.supervisor.component_state import ComponentState
from podwire.cluster.supervisor.laptop import plan_laptop
from podwire.cluster.supervisor.node_changes import SERVERS
from podwire.emulator.base.version import VERSION
from podwire.emulator.net.faults import SLOW, ProcessFault
from podwire.emulator.net.topology import ActiveFault

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

    from podwire.cluster.multihost.core.reports import Process, Reports
    from podwire.cluster.multihost.sharing.peers import Peers
    from podwire.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, MachineStatus
    from podwire.emulator.net.topology import State


class RemoteView:
    """The components of the other machines.  Those of a lost one are as after a power loss."""

    def __init__(self, peers: Peers, reports: Reports) -> None:
        self._peers = peers
        self._reports = reports

    def owner(self, name: str) -> str:
        """Return the machine that runs a component; this one for an unknown name."""
        if member := self._peers.roster.by_node.get(name):
            return member.name
        return self._peers.first if name in (*SERVERS, LAPTOP) else self._peers.own

    def laptop(self, plan: ClusterPlan) -> NodePlan | None:
        """Return the laptop if it runs on the first machine, and that is another one."""
        process = self._reports.process(self._peers.first, LAPTOP)
        if process is None or not process["ip"]:
            return None
        laptop = plan_laptop(plan)
        ip6 = plan.spec.segment.address6(process["ip"])
        return replace(laptop, spec=replace(laptop.spec, ip=process["ip"], ip6=ip6))

    def _remote(self) -> Iterator[tuple[str, Process | None, bool]]:
        """Yield each component's name, its report if there is one, and whether it is lost."""
        peers = self._peers
        for member in peers.roster.members:
            if member.name == peers.own:
                continue
            report = self._reports.by_machine.get(member.name)
            processes = {} if report is None else report["processes"]
            names = [node.name for node in member.nodes]
            if member.name == peers.first:
                names += [*SERVERS, *([LAPTOP] if LAPTOP in processes else [])]
            for name in names:
                is_external = name == "etcd" and report is not None and name not in processes
                if not is_external:
                    yield name, processes.get(name), member.name in peers.down

    def has_failed(self, servers: Collection[str]) -> bool:
        """Return whether one of these servers runs on another machine, and is lost or stopped."""
        first = self._peers.first
        if servers and first in self._peers.down:
            return True
        found = (self._reports.process(first, name) for name in servers)
        return any(each and each["injected"] not in ("", SLOW) for each in found)

    def has_starting_nodes(self) -> bool:
        """Return whether a live machine has a component that is on its first start."""
        return any(
            process is None or (process["state"] == "starting" and not process["restarts"])
            for _, process, is_lost in self._remote()
            if not is_lost and not (process and process["injected"])
        )

    def states(self) -> tuple[dict[str, State], list[ActiveFault]]:
        """Return the topology states and the injected faults of the remote components."""
        states: dict[str, State] = {}
        faults = []
        for name, process, is_lost in self._remote():
            if is_lost or process is None:
                states[name] = "powered-off" if is_lost else "starting"
                continue
            states[name] = process["state"]
            if fault := _fault(name, process):
                faults.append(ActiveFault(fault))
        return states, faults

    def components(self) -> dict[str, ComponentState]:
        """Return the remote components without their process IDs, which mean nothing here."""
        found = {}
        for name, process, is_lost in self._remote():
            state = found[name] = ComponentState(name)
            if process is not None:
                state.restarts, state.last_exit = process["restarts"], process["last_exit"]
                if not is_lost:
                    state.ready, state.injected = process["ready"], _fault(name, process)
        return found

    def add_machines(
        self, status: ClusterStatus, own: Mapping[str, ComponentState]
    ) -> ClusterStatus:
        """Add the fields of a cluster on many machines to a status document."""
        peers = self._peers
        lost = {name: peers.lost(name) for name in peers.down}
        entries = (
            status["etcd"],
            status["controlplane"],
            *status["nodes"],
            *status["clients"],
        )
        for entry in (each for each in entries if "pid" in each):
            machine = entry["machine"] = self.owner(entry["name"])
            if machine != peers.own:
                process = None if machine in lost else self._reports.process(machine, entry["name"])
                entry["remote_pid"] = 0 if process is None else process["pid"]
            if machine in lost:
                entry["lost"] = lost[machine]
        machines = {name: self._machine(name, own) for name in peers.roster.by_name}
        for node in status["nodes"]:
            machines[node["machine"]]["nodes"] += 1
            machines[node["machine"]]["nodes_ready"] += node["ready"]
        status["machine"], status["machines"] = peers.own, [*machines.values()]
        return status

    def _stopped_roles(self, machine: str, own: Mapping[str, ComponentState]) -> Iterator[str]:
        """Describe the interconnect and the hub of a live machine, if they have exited."""
        for role in SPANNING_ROLES if machine not in self._peers.down else ():
            if machine == self._peers.own:
                is_ready, last_exit = own[role].ready, own[role].last_exit
            elif process := self._reports.process(machine, role):
                is_ready, last_exit = process["ready"], process["last_exit"]
            else:
                continue
            if last_exit and not is_ready:
                yield f"its {role} is restarting ({last_exit})"

    def _machine(self, name: str, own: Mapping[str, ComponentState]) -> MachineStatus:
        peers = self._peers
        member, link = peers.roster.by_name[name], peers.links.get(name)
        has_linked = name == peers.own or name in self._reports.by_machine
        problems = (link and link.get("problem"), *self._stopped_roles(name, own))
        return {
            "name": name,
            "address": member.address,
            "release": VERSION if has_linked else member.release,
            "nodes": 0,
            "nodes_ready": 0,
            "control": peers.address(name),
            "route": "local" if name == peers.own else "down" if link is None else link["route"],
            "silent_s": round(peers.silent_s(name), 3),
            "round_trip_s": None if link is None else link["round_trip_s"],
            "drops": {} if link is None else link["drops"],
            "lost": peers.lost(name),
            "problem": "; ".join(filter(None, problems)),
        }


def _fault(name: str, process: Process) -> ProcessFault | None:
    kind = process["injected"]
    return ProcessFault(kind, name, delay_s=process["delay_s"]) if kind else None
