"""Fetches the status of a running cluster and finds its control sockets.

The status comes from the supervisor.  Components that were started separately, in terminals or
containers, have none: see ``component_status.py``.  Most subcommands import this module, so it
imports the models of topologies and faults only where it needs them.
"""

from __future__ import annotations

import asyncio
import os
from typing import TYPE_CHECKING, Final, Literal

from podwire.cluster.client.other_version import with_remedy
from podwire.cluster.spec.names import LAPTOP, check_cluster_name
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.home import cluster_directory, home
from podwire.cluster.state.stored import how_to_go_on
from podwire.emulator.base.commands import (
    CLUSTER_VARIABLE,
    DEFAULT_CLUSTER,
    selected_cluster,
    suggest,
)
from podwire.emulator.base.control_frames import OtherVersionError
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.open_files import allow_connections
from podwire.emulator.base.real_time import require_real_time
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.host.control.node import NodeClient
from podwire.emulator.host.control.supervisor import SupervisorClient
from podwire.emulator.host.control.supervisor_messages import describe_outage
from podwire.emulator.host.control.supervisor_messages import machines_of as machines_of
from podwire.emulator.host.control.transport import UNIX_SOCKETS
from podwire.emulator.host.watched_process import is_suspended

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.emulator.host.control.supervisor_messages import (
        ClusterStatus,
        ComponentStatus,
        Outage,
    )
    from podwire.emulator.host.control.transport import Connector

# A process answers in milliseconds; one that hangs must not delay the status of the others.
RESPONSE_TIMEOUT_S: Final = 3.0
# After this time without an answer a node's process counts as stuck, also on a busy host.
HANGING_AFTER_S: Final = 10.0
# Calls to a machine that is lost fail up to this long before the status shows the loss.
LOSS_REPORT_S: Final = 0.3
# Other clusters that an error lists.
MAX_NAMED: Final = 5
# The connections to an API server on this host, where a TLS handshake costs more than several
# requests.  Otherwise round trips matter more, and all requests are sent concurrently.
MAX_NEAR_CONNECTIONS: Final = 2


def directory_of(name: str) -> Path:
    """The cluster's directory; raises UsageError if no cluster of that name was started."""
    check_cluster_name(name)
    directory = cluster_directory(name)
    cluster = ClusterDirectory(name)
    if not os.path.lexists(directory):
        require_real_time()
        if cluster.is_held_by_up():
            raise UsageError(
                f"{directory} was removed while cluster {name!r} was running; the cluster is "
                "shutting down"
            )
        kept = cluster.kept_logs
        hint = f" (logs of its last run: {kept})" if kept.exists() else ""
        if others := running_clusters()[:MAX_NAMED]:
            hint += f" (running: {', '.join(others)}; select one with --name)"
        hint += f"; start one with '{suggest('up')}'"
        if name == selected_cluster() != DEFAULT_CLUSTER:
            hint += f", or unset {CLUSTER_VARIABLE}, which selects it"
        raise UsageError(f"no cluster {name!r} is running{hint}")
    return directory


def running_clusters() -> list[str]:
    """The names of all clusters that run."""
    try:
        folders = sorted(each.name for each in home().iterdir() if each.is_dir())
    except OSError:
        return []
    return [name for name in folders if ClusterDirectory(name).is_running()]


async def fetch_status(name: str) -> ClusterStatus:
    """The supervisor's status, or an equivalent one built from the components' responses.

    Raises OtherVersionError, with the way to restart the cluster, if it runs another version.
    """
    directory = directory_of(name)
    cluster = ClusterDirectory(name)
    try:
        return await _fetch_status(cluster, directory)
    except OtherVersionError as error:
        raise with_remedy(error, cluster) from None


async def status_if_responding(name: str) -> ClusterStatus | None:
    """Like ``fetch_status``, but return None after any error other than OtherVersionError."""
    try:
        return await fetch_status(name)
    except OtherVersionError:
        raise
    except PodwireError, OSError:
        return None


def reject_other_version(name: str) -> None:
    """Raise OtherVersionError if the cluster is running with another version."""
    if ClusterDirectory(name).is_running():
        asyncio.run(status_if_responding(name))


async def _fetch_status(cluster: ClusterDirectory, directory: Path) -> ClusterStatus:
    name = cluster.name
    path = cluster.supervisor_socket
    if not path.exists():
        if cluster.is_held_by_up():
            raise UsageError(f"cluster {name!r} is still starting or is shutting down")
        from podwire.cluster.client.component_status import status_of_components

        return await status_of_components(name, directory, cluster.sockets, RESPONSE_TIMEOUT_S)
    if not cluster.is_running():
        raise UsageError(f"cluster {name!r} is not running: {how_to_go_on(directory)}")
    try:
        async with asyncio.timeout(RESPONSE_TIMEOUT_S), SupervisorClient(path) as client:
            status = await client.status()
    except TimeoutError:
        raise PodwireError(_silent_supervisor(cluster)) from None
    # Subcommands such as status, trace and cut then connect to all nodes concurrently.
    allow_connections(len(machines_of(status)))
    return status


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
        from podwire.cluster.state.start_records import compose_command

        directory = cluster_directory(status["name"])
        scale = compose_command(directory, "up", "-d", "--no-recreate", "--scale", "node=N")
        raise UsageError(
            "the components of this cluster were started separately: stop or start each one in "
            f"its terminal or container, and add a node with '{scale or 'podwire node'}'"
        )
    return SupervisorClient(ClusterDirectory(status["name"]).supervisor_socket)


def is_api_near(status: ClusterStatus) -> bool:
    """Return whether the API server runs on this host, and is not slowed down."""
    return "machines" not in status and not status["controlplane"].get("pause_s")


def servers_of_api(
    status: ClusterStatus, *, writes: bool = False
) -> tuple[Literal["controlplane", "etcd"], ...]:
    """Return the servers that a request needs; only the built-in API server reads without etcd."""
    if writes or status["controlplane"].get("kind") == "real":
        return ("controlplane", "etcd")
    return ("controlplane",)


def check_api_server(status: ClusterStatus, *, writes: bool = False) -> None:
    """Raise PodwireError if the API server is unavailable: a request would wait for a minute.

    See ``servers_of_api`` for ``writes``.
    """
    for name in servers_of_api(status, writes=writes):
        if lost := status[name].get("lost"):
            raise PodwireError(f"the API server is unavailable: {lost}")
        if outage := status[name].get("outage"):
            raise PodwireError(describe_outage(name, outage))
        if fault := status[name].get("fault"):
            raise _fault_error(fault, name)


def outage_error(name: str, outage: Outage) -> PodwireError:
    """Return the error of a request to a component: a UsageError if nothing listens."""
    error = PodwireError if outage["state"] == "frozen" else UsageError
    return error(describe_outage(name, outage))


def _fault_error(fault: str, component: str) -> PodwireError:
    from podwire.emulator.net.faults import ProcessFault

    return PodwireError(ProcessFault(fault, component).with_remedy())


async def check_node(
    node: ComponentStatus, transport: Connector = UNIX_SOCKETS, *, is_supervised: bool = True
) -> None:
    """Raise PodwireError if a node does not answer, with the reason."""
    name = node["name"]
    if lost := node.get("lost"):
        raise PodwireError(f"{name} is unreachable: {lost}")
    # The control socket does not need the node's network.
    if (outage := node.get("outage")) and outage["state"] != "disconnected":
        raise outage_error(name, outage)
    if node.get("fault"):
        raise _fault_error(node["fault"], name)
    if not node["ready"] and node.get("responding", True):
        return  # it may still respond, or report why not
    try:
        async with (
            asyncio.timeout(HANGING_AFTER_S),
            NodeClient(node["control"], transport) as client,
        ):
            await client.netns()
    except TimeoutError:
        if not is_supervised:
            raise PodwireError(
                f"{name} has not responded for {HANGING_AFTER_S:.0f} s: its process is stopped or "
                "stuck; resume or restart it in its terminal or container"
            ) from None
        pid = node.get("remote_pid") or node["pid"]
        process = f"{pid} on machine {node['machine']}" if "remote_pid" in node else pid
        raise PodwireError(
            f"{name} has not responded for {HANGING_AFTER_S:.0f} s: its process {process} is "
            f"stopped or stuck; '{suggest('logs', name)}' shows its last activity, "
            f"'kill -CONT {pid}' resumes a stopped process, and after 'kill -KILL {pid}' the "
            "cluster restarts the node"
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
            await check_node(entry, is_supervised=status["supervisor"] is not None)
            # The supervisor notifies the laptop of nodes that were added since its last command.
            if node != LAPTOP or entry not in status["clients"] or status["supervisor"] is None:
                return str(entry["control"])
    if node == LAPTOP:
        if status["supervisor"] is None:
            raise UsageError("'laptop' exists only in clusters started with 'podwire up'")
        async with supervisor_of(status) as supervisor:
            return await supervisor.laptop()
    raise unknown_node(status, node, hint)


def unknown_node(status: ClusterStatus, node: str, hint: str) -> UsageError:
    """Return the error for a name that no machine has, with the known names."""
    for entry in status.get("stopped", ()):
        if entry["name"] == node:
            return UsageError(describe_outage(node, entry["outage"]))
    nodes = machines_of(status)
    names = [entry["name"] for entry in nodes]
    shown = abridged(names, 10)
    if in_rack := [entry["name"] for entry in nodes if node and entry.get("rack") == node]:
        hint = f"; {node} is a rack: name one of its machines, such as {in_rack[-1]}"
    elif routers := [entry["name"] for entry in status["routers"]]:
        from difflib import get_close_matches

        # The list of a large cluster ends before its routers.
        close = get_close_matches(node, routers, 1)
        hint = f"; did you mean {close[0]}?" if close else hint
    return UsageError(f"unknown node {node!r} (available: {shown or 'none yet'}){hint}")


def addresses_of(status: ClusterStatus) -> dict[str, tuple[str, ...]]:
    """Return each machine's address of each IP version.

    Of a node with two routers, it is the one that both can reach.
    """
    machines = status["topology"]["machines"]
    loopbacks = {e["name"]: e.get("loopback") for e in machines}
    found = {}
    for each in machines_of(status):
        ip = (each.get("rack") and loopbacks.get(each["name"])) or each["ip"]
        found[each["name"]] = tuple(filter(None, (ip, each.get("ip6"))))
    return found
