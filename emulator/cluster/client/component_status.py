"""Assembles the status of separately started components from their control sockets."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from typing import TYPE_CHECKING, Any, cast

from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.open_files import allow_connections
from podwire.emulator.cluster.spec.names import CONTROL_SUFFIX
from podwire.emulator.cluster.state.stored import has_state, how_to_go_on
from podwire.emulator.cluster.state.switches import (
    ask,
    find_etcd_switch,
    forget_stopped,
    stopped_components,
    switch_of,
)
from podwire.emulator.cluster.supervisor.lifetime import Lifetime
from podwire.emulator.cluster.supervisor.live_topology import with_state
from podwire.emulator.cluster.supervisor.status_document import topology_fields
from podwire.emulator.host.control.client import ServerClient
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.faults import machine_faults
from podwire.emulator.net.topology import ActiveFault, Machine, State, Topology

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus


async def status_of_components(
    name: str, directory: Path, sockets: Path, timeout_s: float
) -> ClusterStatus:
    """Query every control socket; a component whose socket does not answer has died.

    A node that has died or was stopped is listed until its Node object is deleted.
    """
    paths = _control_sockets(sockets)
    allow_connections(len(paths))
    requests = (_request(path, switch_of(directory, path.stem), timeout_s) for path in paths)
    responses = dict(zip(paths, await asyncio.gather(*requests), strict=True))
    if not any(responses.values()):
        if has_state(directory):
            raise UsageError(f"cluster {name!r} is not running: {how_to_go_on(directory)}")
        raise UsageError(
            f"no process of cluster {name!r} responds; start a new one with '{suggest('up')}'"
        )
    counted = {"restarts": 0, "last_exit": "", "fault": "", "pause_s": 0.0}
    plane_path = sockets / "controlplane.sock"
    plane = responses.pop(plane_path, None) or {}
    stopped = {*stopped_components(directory)} - {"controlplane", *(path.stem for path in paths)}
    absent = stopped | {path.stem for path, response in responses.items() if not response}
    deleted = set[str]()
    if absent and plane.get("ready"):
        addresses = {response.get("ip", "") for response in responses.values() if response}
        deleted = await _deleted_nodes(absent, addresses, directory / "kubeconfig", timeout_s)
        # Clients never have a Node object.
        deleted -= {each.name for each in Topology.from_json(plane["topology"]).of_kind("client")}
        forget_stopped(directory, stopped & deleted)
    nodes = [
        {
            "name": path.stem,
            "ip": "",
            "underlay": "",
            "pid": 0,
            "ready": False,
            **counted,
            **(response or {}),
            "control": str(path),
        }
        for path, response in responses.items()
        if path.stem not in deleted
    ]
    nodes.sort(key=lambda node: (not node["ip"], parse_ip(node["ip"]) if node["ip"] else 0))
    endpoints: list[str] = []
    network = ""
    for entry in (plane, *nodes):
        endpoints = entry.pop("etcd_endpoints", endpoints)
        network = entry.pop("network", network)
    ranges = {key: plane.pop(key, "") for key in ("pod_cidr", "service_cidr")}
    optional = ("ip_family", "primary_family", "pod_cidr6", "service_cidr6", "node_port_range")
    ranges |= {key: plane.pop(key) for key in optional if key in plane}
    etcd = {"name": "etcd", "endpoints": endpoints, **await _etcd_process(endpoints, timeout_s)}
    topology = _topology_of(etcd, plane, nodes)
    clients = {machine.name for machine in topology.of_kind("client")}
    routers = {machine.name for machine in topology.of_kind("router")}
    empty = {"name": "controlplane", "ip": "", "underlay": "", "server": "", "pid": 0}
    document = {
        "name": name,
        "up": bool(plane)
        and all(entry["ready"] or entry.get("fault") for entry in (plane, *nodes)),
        "directory": str(directory),
        "kubeconfig": str(directory / "kubeconfig"),
        "network": network,
        **ranges,
        "supervisor": None,
        **Lifetime().status(),
        "etcd": etcd,
        "controlplane": {**empty, "ready": False, **counted, **plane},
        "nodes": [node for node in nodes if node["name"] not in clients | routers],
        "clients": [node for node in nodes if node["name"] in clients],
        "routers": [node for node in nodes if node["name"] in routers],
        **topology_fields(topology),
    }
    if names := sorted(stopped - deleted):
        entry = {"pid": 0, "ready": False, **counted, "last_exit": "stopped"}
        document["stopped"] = [{"name": name, **entry} for name in names]
    return cast("ClusterStatus", document)


async def _deleted_nodes(
    absent: set[str], addresses: set[str], kubeconfig: Path, timeout_s: float
) -> set[str]:
    """Return the absent nodes that certainly have no Node object; others have ``addresses``."""
    # Importing the client takes longer than all the rest of most commands.
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.resource import NODES
    from podwire.emulator.kube.client.rest import RestClient

    try:
        async with asyncio.timeout(timeout_s), RestClient(KubeConfig.from_file(kubeconfig)) as api:
            nodes = await api.list(NODES)
    except (PodwireError, OSError):
        return set()
    names = {node["metadata"]["name"] for node in nodes.items} - addresses
    # With "nodeNames: ip", an object that is named by an address may be any absent node's.
    return set() if any(name.replace(".", "").isdigit() for name in names) else absent - names


async def _etcd_process(endpoints: list[str], timeout_s: float) -> dict[str, Any]:
    """Return the process fields of a ``podwire etcd`` with this home; none for any other etcd."""
    if switch := find_etcd_switch(endpoints):
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                if state := await ask(switch):
                    return {"ready": True, "restarts": 0, "last_exit": "", **state}
    return {}


def _topology_of(
    etcd: dict[str, Any], plane: dict[str, Any], nodes: list[dict[str, Any]]
) -> Topology:
    """Combine the parts of the topology that the components report, and remove them there."""
    planned = Topology.from_json(plane.pop("topology")) if "topology" in plane else Topology()
    machines = [*planned.of_kind("gateway", "server")]
    states: dict[str, State] = {"controlplane": "running" if plane.get("ready") else "starting"}
    for node in nodes:
        name, reported = node["name"], node.pop("machine", None)
        known = planned.by_name.get(name) or Machine(name, "node", ())
        machines.append(Machine.from_json(reported) if reported else known)
        node.setdefault("node_name", name if machines[-1].kind == "node" else "")
        states[name] = "running" if node["ready"] else "starting" if node["pid"] else "crashed"
    faults = map(ActiveFault, machine_faults((etcd, plane, *nodes)))
    return with_state(replace(planned, machines=tuple(machines)), states, faults)


def _control_sockets(folder: Path) -> list[Path]:
    return sorted(folder.glob(f"*{CONTROL_SUFFIX}"))


async def _request(path: Path, switch: Path, timeout_s: float) -> dict[str, Any] | None:
    """A component's own status, or None if it does not answer."""
    try:
        async with asyncio.timeout(timeout_s):
            state = await ask(switch) or {}
            if state.get("fault") or state.get("pause_s"):
                return state
            async with ServerClient(path) as client:
                return {**state, **await client.status()}
    except (PodwireError, OSError):
        return None
