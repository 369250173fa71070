"""Assembles the status of separately started components from their control sockets."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.cluster.client.component_probes import probe, probe_etcd
from podwire.cluster.spec.names import CONTROL_SUFFIX
from podwire.cluster.state.start_records import RecordFiles, cluster_records
from podwire.cluster.state.stored import has_state, how_to_go_on
from podwire.cluster.state.switches import (
    stopped_components,
    switch_of,
)
from podwire.cluster.supervisor.lifetime import Lifetime
from podwire.cluster.supervisor.live_topology import with_state
from podwire.cluster.supervisor.status_document import topology_fields
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.open_files import allow_connections
from podwire.emulator.host.control.supervisor_messages import AFTER_DEMO, remedy_of
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.faults import machine_faults
from podwire.emulator.net.topology import ActiveFault, Machine, State, Topology

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from podwire.cluster.client.component_probes import Probed
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# The state of the machine in the topology, by that of its outage.
_MACHINE_STATES: Final[dict[str, State]] = {
    "stopped": "powered-off",
    "failed": "crashed",
    "killed": "crashed",
    "frozen": "hung",
    "disconnected": "running",
}


async def status_of_components(
    name: str, directory: Path, sockets: Path, timeout_s: float
) -> ClusterStatus:
    """Query every component; raises UsageError if neither the control plane nor a node is alive.

    A node that has died or was stopped is listed until its Node object is deleted.
    """
    listening = _with_control_socket(sockets)
    names = sorted(listening | _ever_started(directory))
    allow_connections(len(names))
    controls = {each: sockets / f"{each}{CONTROL_SUFFIX}" for each in ("controlplane", *names)}
    probes = (
        probe(each, switch_of(directory, each), controls[each], timeout_s) for each in controls
    )
    probed = await asyncio.gather(*probes)
    plane, *others = (each.entry for each in probed)

    endpoints: list[str] = []
    network = ""
    # Components without an outage come last and win: the records of the others may be outdated.
    for entry in sorted((*others, plane), key=lambda entry: "outage" not in entry):
        endpoints = entry.pop("etcd_endpoints", endpoints)
        network = entry.pop("network", network)
    probed_etcd = await probe_etcd(endpoints, timeout_s)
    etcd = {"name": "etcd", "endpoints": endpoints, **probed_etcd.entry}
    if not any(_is_alive(each) and each["name"] in listening for each in (plane, *others)):
        raise _not_running(name, directory, (etcd, plane, *others))

    deleted = await _deleted_nodes(plane, others, directory / "kubeconfig", timeout_s)
    nodes, stopped = [], []
    for entry in others:
        switch, control = switch_of(directory, entry["name"]), controls[entry["name"]]
        if entry["name"] in deleted:
            _forget(switch, control)
        elif entry["name"] in listening:
            nodes.append({"name": "", "ip": "", "underlay": "", **entry, "control": str(control)})
        elif "outage" in entry:
            entry.pop("machine", None)
            stopped.append(entry)
    nodes.sort(key=lambda node: (not node["ip"], parse_ip(node["ip"]) if node["ip"] else 0))
    ranges = {key: plane.pop(key, "") for key in ("pod_cidr", "service_cidr")}
    optional = ("ip_family", "primary_family", "pod_cidr6", "service_cidr6", "node_port_range")
    ranges |= {key: plane.pop(key) for key in (*optional, "open") if key in plane}
    topology = _topology_of(etcd, plane, nodes)
    clients = {machine.name for machine in topology.of_kind("client")}
    routers = {machine.name for machine in topology.of_kind("router")}
    empty = {"name": "controlplane", "ip": "", "underlay": "", "server": ""}
    document = {
        "name": name,
        "up": "outage" not in etcd
        and all(entry["ready"] or entry.get("fault") for entry in (plane, *nodes)),
        "directory": str(directory),
        "kubeconfig": str(directory / "kubeconfig"),
        "network": network,
        **ranges,
        "supervisor": None,
        **Lifetime().status(),
        "etcd": etcd,
        "controlplane": {**empty, **plane},
        "nodes": [node for node in nodes if node["name"] not in clients | routers],
        "clients": [node for node in nodes if node["name"] in clients],
        "routers": [node for node in nodes if node["name"] in routers],
        **topology_fields(topology),
    }
    if stopped:
        document["stopped"] = stopped
    if (last_outage_s := _last_outage_s([probed_etcd, *probed])) is not None:
        document["last_outage_s"] = last_outage_s
    return cast("ClusterStatus", document)


def _with_control_socket(sockets: Path) -> set[str]:
    return {path.stem for path in sockets.glob(f"*{CONTROL_SUFFIX}")}


def _ever_started(directory: Path) -> set[str]:
    recorded = {files.switch.name for files in cluster_records(directory)}
    return recorded.union(stopped_components(directory))


def _forget(switch: Path, control: Path) -> None:
    """Remove the files of a node that will not return."""
    files = RecordFiles(switch)
    # Without a record, no lock protects the sockets of a node that has started meanwhile.
    if files.read() or switch.is_file():
        files.remove(switch, control)


def _is_alive(entry: dict[str, Any]) -> bool:
    """Return whether a component has a process; a silent one without a record has no known PID."""
    return bool(entry["pid"]) or "responding" in entry


def _not_running(name: str, directory: Path, entries: Sequence[dict[str, Any]]) -> UsageError:
    """Return the error for a cluster without a process, with the remedy of each component."""
    if has_state(directory):
        return UsageError(f"cluster {name!r} is not running: {how_to_go_on(directory)}")
    problem = f"no process of cluster {name!r} responds"
    if remedies := [remedy_of(entry["outage"]) for entry in entries if "outage" in entry]:
        if remedies[0].startswith(AFTER_DEMO):
            return UsageError(f"{problem}. {remedies[0]}")
        return UsageError("\n  ".join([f"{problem}; to resume it:", *remedies]))
    if any(entry.get("pid") for entry in entries):
        return UsageError(f"{problem} yet; its components are starting")
    return UsageError(f"{problem}; start a new one with '{suggest('up')}'")


def _last_outage_s(probed: Sequence[Probed]) -> float | None:
    if any("outage" in each.entry for each in probed):
        return 0.0
    resumed_at = max((each.record.resumed_at for each in probed if each.record), default=0.0)
    return round(max(0.0, time.time() - resumed_at), 1) if resumed_at else None


async def _deleted_nodes(
    plane: dict[str, Any], nodes: Sequence[dict[str, Any]], kubeconfig: Path, timeout_s: float
) -> set[str]:
    """Return the nodes without a process that certainly have no Node object."""
    absent = [node for node in nodes if not _is_alive(node)]
    if not absent or not plane["ready"]:
        return set()
    # Importing the client takes longer than all the rest of most commands.
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.resource import NODES
    from podwire.emulator.kube.client.rest import RestClient

    try:
        async with asyncio.timeout(timeout_s), RestClient(KubeConfig.from_file(kubeconfig)) as api:
            objects = await api.list(NODES)
    except PodwireError, OSError:
        return set()
    names = {each["metadata"]["name"] for each in objects.items}
    unclaimed = names - {node.get("ip") for node in nodes}
    # With "nodeNames: ip", an object that is named by an address may be any absent node's.
    if any(name.replace(".", "").isdigit() for name in unclaimed):
        return set()
    # Clients never have a Node object.
    names |= {each.name for each in Topology.from_json(plane["topology"]).of_kind("client")}
    return {node["name"] for node in absent if names.isdisjoint((node["name"], node.get("ip")))}


def _topology_of(
    etcd: dict[str, Any], plane: dict[str, Any], nodes: list[dict[str, Any]]
) -> Topology:
    """Combine the parts of the topology that the components report, and remove them there."""
    planned = Topology.from_json(plane.pop("topology")) if "topology" in plane else Topology()
    machines = [*planned.of_kind("gateway", "server")]
    states = {"controlplane": _state_of(plane) if plane["pid"] or "outage" in plane else "starting"}
    if "outage" in etcd:
        states["etcd"] = _state_of(etcd)
    for node in nodes:
        name, reported = node["name"], node.pop("machine", None)
        known = planned.by_name.get(name) or Machine(name, "node", ())
        machines.append(Machine.from_json(reported) if reported else known)
        node.setdefault("node_name", name if machines[-1].kind == "node" else "")
        states[name] = _state_of(node)
    faults = map(ActiveFault, machine_faults((etcd, plane, *nodes)))
    return with_state(replace(planned, machines=tuple(machines)), states, faults)


def _state_of(entry: dict[str, Any]) -> State:
    if "outage" in entry:
        return _MACHINE_STATES[entry["outage"]["state"]]
    # One that has not responded in time may only be busy.
    if entry["ready"] or "responding" in entry:
        return "running"
    return "starting" if entry["pid"] else "crashed"
