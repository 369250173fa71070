"""Fetches the status of a running cluster and finds its control sockets.

The status comes from the supervisor.  Components that were started separately, in terminals or
containers, have none: their status is assembled from their control sockets in ``run/``.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.open_files import allow_connections
from podwire.emulator.cluster.spec.cluster_file import check_cluster_name
from podwire.emulator.cluster.state.directory import ClusterDirectory
from podwire.emulator.cluster.state.home import cluster_directory, home
from podwire.emulator.cluster.state.sockets import CONTROL_SUFFIX
from podwire.emulator.cluster.state.stored import has_state, how_to_go_on
from podwire.emulator.cluster.state.switches import ask, find_etcd_switch, switch_of
from podwire.emulator.cluster.supervisor.laptop import LAPTOP
from podwire.emulator.cluster.supervisor.lifetime import Lifetime
from podwire.emulator.cluster.supervisor.live_topology import with_state
from podwire.emulator.cluster.supervisor.status_document import topology_fields
from podwire.emulator.cluster.supervisor.watched_process import is_suspended
from podwire.emulator.host.control.client import ServerClient
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.net.addr import parse_ip
from podwire.emulator.net.faults import ProcessFault, machine_faults
from podwire.emulator.net.topology import ActiveFault, Machine, State, Topology

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.host.control.supervisor_messages import ClusterStatus, ComponentStatus
    from podwire.emulator.host.control.transport import Connector

# A process answers in milliseconds; one that hangs must not delay the status of the others.
RESPONSE_TIMEOUT_S: Final = 3.0
# After this time without an answer a node's process counts as stuck, also on a busy host.
HANGING_AFTER_S: Final = 10.0
# Calls to a machine that is lost fail up to this long before the status shows the loss.
LOSS_REPORT_S: Final = 0.3
# Other clusters that an error lists.
MAX_NAMED: Final = 5


def directory_of(name: str) -> Path:
    """The cluster's directory; raises UsageError if no cluster of that name was started."""
    check_cluster_name(name)
    directory = cluster_directory(name)
    cluster = ClusterDirectory(name)
    if not os.path.lexists(directory):
        if cluster.is_held_by_up():
            raise UsageError(
                f"{directory} was removed while cluster {name!r} was running; the cluster is "
                "shutting down"
            )
        kept = cluster.kept_logs
        hint = f" (logs of its last run: {kept})" if kept.exists() else ""
        if others := running_clusters()[:MAX_NAMED]:
            hint += f" (running: {', '.join(others)}; select one with --name)"
        raise UsageError(f"no cluster {name!r} is running{hint}; start one with 'podwire up'")
    return directory


def running_clusters() -> list[str]:
    """The names of all clusters that run."""
    try:
        folders = sorted(each.name for each in home().iterdir() if each.is_dir())
    except OSError:
        return []
    return [name for name in folders if ClusterDirectory(name).is_running()]


async def fetch_status(name: str) -> ClusterStatus:
    """The supervisor's status, or an equivalent one built from the components' responses."""
    directory = directory_of(name)
    cluster = ClusterDirectory(name)
    path = cluster.supervisor_socket
    if not path.exists():
        if cluster.is_held_by_up():
            raise UsageError(f"cluster {name!r} is still starting or is shutting down")
        return await _status_of_components(name, directory, cluster.sockets)
    if not cluster.is_running():
        raise UsageError(f"cluster {name!r} is not running: {how_to_go_on(directory)}")
    try:
        async with asyncio.timeout(RESPONSE_TIMEOUT_S), SupervisorClient(path) as client:
            status = await client.status()
    except TimeoutError:
        raise PodwireError(_silent_supervisor(cluster)) from None
    # Subcommands such as status, trace and cut then connect to all nodes concurrently.
    allow_connections(len(machines_of(status)))
    # A supervisor that an earlier release started reports none of these.
    if "topology" not in status:
        return cast("ClusterStatus", {**status, "clients": [], **topology_fields(Topology())})
    return status


def machines_of(status: ClusterStatus) -> list[ComponentStatus]:
    """Return the entries of all machines with an emulated kernel: nodes, then clients."""
    return [*status["nodes"], *status.get("clients", ())]


def lost_machines(status: ClusterStatus) -> list[str]:
    """Return a text for each lost machine: "machine c has not responded for 12 s"."""
    return [each["lost"] for each in status.get("machines", ()) if each["lost"]]


def _silent_supervisor(cluster: ClusterDirectory) -> str:
    """What is wrong with a supervisor that does not answer, and what helps."""
    pid = cluster.holder()
    who = f"the supervisor of cluster {cluster.name!r}"
    if pid is None:
        return f"{who} has not responded for {RESPONSE_TIMEOUT_S:.0f} s"
    if is_suspended(pid):
        return f"{who}, process {pid}, is suspended: resume it with 'kill -CONT {pid}'"
    return (
        f"{who}, process {pid}, has not responded for {RESPONSE_TIMEOUT_S:.0f} s: the host is "
        f"overloaded or the process is stuck; 'podwire down --name {cluster.name}' removes the "
        "cluster"
    )


def supervisor_of(status: ClusterStatus) -> SupervisorClient:
    """Connect to the supervisor; raises UsageError if the components were started separately."""
    if status["supervisor"] is None:
        raise UsageError(
            "the components of this cluster were started separately: stop or "
            "start each one in its terminal or container, and add a node with 'podwire node'"
        )
    return SupervisorClient(ClusterDirectory(status["name"]).supervisor_socket)


def check_api_server(status: ClusterStatus, *, writes: bool = False) -> None:
    """Raise PodwireError if it is at fault: a request would wait for a minute.

    What is only read comes without etcd, too.
    """
    for name in ("controlplane", "etcd") if writes else ("controlplane",):
        if lost := status[name].get("lost"):
            raise PodwireError(f"the API server is unavailable: {lost}")
        if fault := status[name].get("fault"):
            raise PodwireError(ProcessFault(fault, name).with_remedy())


async def check_node(node: ComponentStatus, transport: Connector = UNIX_SOCKETS) -> None:
    """Raise PodwireError if a node does not answer, with the reason."""
    name = node["name"]
    if lost := node.get("lost"):
        raise PodwireError(f"{name} is unreachable: {lost}")
    if node.get("fault"):
        raise PodwireError(ProcessFault(node["fault"], name).with_remedy())
    if not node["ready"]:
        return  # it may still respond, or report why not
    try:
        async with (
            asyncio.timeout(HANGING_AFTER_S),
            NodeClient(node["control"], transport) as client,
        ):
            await client.netns()
    except TimeoutError:
        pid = node.get("remote_pid") or node["pid"]
        process = f"{pid} on machine {node['machine']}" if "remote_pid" in node else pid
        raise PodwireError(
            f"{name} has not responded for {HANGING_AFTER_S:.0f} s: its process {process} is "
            f"stopped or stuck; 'podwire logs {name}' shows its last activity, 'kill -CONT {pid}' "
            f"resumes a stopped process, and after 'kill -KILL {pid}' the cluster restarts the node"
        ) from None


async def node_socket(cluster: str, node: str, *, hint: str = "") -> str:
    """The control socket of a node that answers.

    Raises UsageError, with the known names and the ``hint``, if there is none, and PodwireError if
    it hangs.
    """
    status = await fetch_status(cluster)
    nodes = machines_of(status)
    for entry in nodes:
        if entry["name"] == node:
            await check_node(entry)
            # The supervisor tells the laptop about nodes that were added since its last command.
            if node != LAPTOP or entry in status["nodes"] or status["supervisor"] is None:
                return str(entry["control"])
    if node == LAPTOP:
        if status["supervisor"] is None:
            raise UsageError("'laptop' exists only in clusters started with 'podwire up'")
        async with supervisor_of(status) as supervisor:
            return await supervisor.laptop()
    names = [entry["name"] for entry in nodes]
    shown = ", ".join(names[:10]) + (f" and {len(names) - 10} more" if len(names) > 10 else "")
    raise UsageError(f"unknown node {node!r} (available: {shown or 'none yet'}){hint}")


async def _status_of_components(name: str, directory: Path, sockets: Path) -> ClusterStatus:
    """Query every control socket; a component whose socket does not answer has died."""
    paths = _control_sockets(sockets)
    allow_connections(len(paths))
    requests = (_request(path, switch_of(directory, path.stem)) for path in paths)
    responses = dict(zip(paths, await asyncio.gather(*requests), strict=True))
    if not any(responses.values()):
        if has_state(directory):
            raise UsageError(f"cluster {name!r} is not running: {how_to_go_on(directory)}")
        raise UsageError(
            f"no process of cluster {name!r} responds; start a cluster with 'podwire up'"
        )
    counted = {"restarts": 0, "last_exit": ""}
    plane_path = sockets / "controlplane.sock"
    plane = responses.pop(plane_path, None) or {}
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
    ]
    nodes.sort(key=lambda node: (not node["ip"], parse_ip(node["ip"]) if node["ip"] else 0))
    endpoints: list[str] = []
    network = ""
    for entry in (plane, *nodes):
        endpoints = entry.pop("etcd_endpoints", endpoints)
        network = entry.pop("network", network)
    ranges = {key: plane.pop(key, "") for key in ("pod_cidr", "service_cidr")}
    etcd = {"name": "etcd", "endpoints": endpoints, **await _etcd_process(endpoints)}
    topology = _topology_of(etcd, plane, nodes)
    clients = {machine.name for machine in topology.of_kind("client")}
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
        "nodes": [node for node in nodes if node["name"] not in clients],
        "clients": [node for node in nodes if node["name"] in clients],
        **topology_fields(topology),
    }
    return cast("ClusterStatus", document)


async def _etcd_process(endpoints: list[str]) -> dict[str, Any]:
    """Return the process fields of a ``podwire etcd`` with this home; none for any other etcd."""
    if switch := find_etcd_switch(endpoints):
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(RESPONSE_TIMEOUT_S):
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
        states[name] = "running" if node["ready"] else "starting" if node["pid"] else "crashed"
    faults = map(ActiveFault, machine_faults((etcd, plane, *nodes)))
    return with_state(replace(planned, machines=tuple(machines)), states, faults)


def _control_sockets(folder: Path) -> list[Path]:
    return sorted(folder.glob(f"*{CONTROL_SUFFIX}"))


async def _request(path: Path, switch: Path) -> dict[str, Any] | None:
    """A component's own status, or None if it does not answer."""
    try:
        async with asyncio.timeout(RESPONSE_TIMEOUT_S):
            state = await ask(switch) or {}
            if state.get("fault") or state.get("pause_s"):
                return state
            async with ServerClient(path) as client:
                return {**state, **await client.status()}
    except (PodwireError, OSError):
        return None
