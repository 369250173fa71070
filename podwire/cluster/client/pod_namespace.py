"""Finds the node of a pod and joins its network, without an event loop: programs start quickly."""

from __future__ import annotations

import contextlib
import os
import select
import socket
import sys
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgpack

from podwire.cluster.spec.names import CONTROL_SUFFIX, RUN
from podwire.cluster.state.contents import ROSTER
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.sockets import socket_directory
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.control_frames import (
    OtherVersionError,
    check_version,
    frame,
    request_frame,
)
from podwire.emulator.base.control_methods import NodeUpgrade
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.linux.program import Joined

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.cluster.client.program_pods import Pod
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# Control sockets of other processes than nodes.
OTHERS: Final = ("supervisor", "controlplane")
# A node answers in milliseconds, but it may wait 10 s for a pod that is just being started.
RESPONSE_TIMEOUT_S: Final = 15.0
# After this long without a response, check the status for a fault such as 'podwire hang'.
DIAGNOSE_AFTER_S: Final = 1.5
# The descriptors in a node's response: the user namespace and the network namespace.
NAMESPACES: Final = 2
# Connections at a time: shells allow 1,024 open files.
MAX_REQUESTS: Final = 256


class Connection:
    """The connection of one joined program to its node."""

    def __init__(self, path: Path, pod: str, keeps: Pod | None = None) -> None:
        """``keeps`` is the same pod, if the caller runs the program of one of its containers."""
        self.path = path
        self.node = path.name.removesuffix(CONTROL_SUFFIX)
        self._sending = threading.Lock()
        self._socket = socket.socket(socket.AF_UNIX)
        request: dict[str, object] = {"pod": pod}
        if keeps is not None:
            request |= {"owns": keeps.owns, "keeps": keeps.uid}
            request |= {"container": keeps.container, "rule": keeps.rule}
        try:
            self._socket.connect(str(path))
            self._socket.sendall(request_frame(NodeUpgrade.JOIN, request))
        except OSError:
            self._socket.close()
            raise

    def send(self, **message: Any) -> None:
        """Send a message from any thread; ``read`` reports if the node is gone."""
        with self._sending, contextlib.suppress(OSError):
            self._socket.sendall(frame(message))

    def fileno(self) -> int:
        """Readable when there is an answer, and later when the network is gone."""
        return self._socket.fileno()

    def close(self) -> None:
        """Notify the node that the program has exited."""
        self._socket.close()

    def read(self) -> tuple[dict[str, Any] | None, list[int]]:
        """The next message and its descriptors; None if the node is gone."""
        try:
            data, descriptors, _, _ = socket.recv_fds(self._socket, 4, NAMESPACES)
            while (size := 4 if len(data) < 4 else 4 + int.from_bytes(data[:4])) > len(data):
                more = self._socket.recv(size - len(data))
                if not more:
                    return None, descriptors
                data += more
        except ConnectionResetError:
            return None, []
        return msgpack.unpackb(data[4:]), descriptors


def join(cluster: str, target: str, namespace: str) -> tuple[Connection, Joined]:
    """Join the network of a node, or else of a pod.

    Raises UsageError if there is neither, PodwireError if its node rejects the request.
    """
    paths, remote = _nodes(cluster)
    if target in remote:
        raise _elsewhere(target, remote[target], str(suggest("exec")))
    is_node = [path for path in paths if path.name == f"{target}{CONTROL_SUFFIX}"]
    response = _request(cluster, is_node, "") if is_node else join_pod(cluster, target, namespace)
    if response is None:
        raise UsageError(f"no pod {target!r} in namespace {namespace!r}, and no node of that name")
    return response


def join_pod(
    cluster: str, pod: str, namespace: str, keeps: Pod | None = None
) -> tuple[Connection, Joined] | None:
    """Join the network of a pod; None if no node has it."""
    paths, remote = _nodes(cluster)
    for start in range(0, len(paths), MAX_REQUESTS):
        some = paths[start : start + MAX_REQUESTS]
        found = _request(cluster, some, f"{namespace}/{pod}", keeps)
        if found is not None:
            return found
    if remote and (node := _node_of(cluster, namespace, pod)) in remote:
        raise _elsewhere(f"pod {pod}", remote[node], "kubectl exec")
    return None


def why_no_node_is_joinable(cluster: str, nodes: Collection[str]) -> str:
    """Return why none of these nodes can run a program of this host, or "" if one can."""
    reason = ""
    for node in nodes:
        try:
            connection, joined = join(cluster, node, "default")
        except PodwireError as error:
            reason = reason or f"{node}: {error}"
            continue
        connection.close()
        os.close(joined.user_namespace)
        os.close(joined.network)
        return ""
    return reason


def _elsewhere(what: str, machine: str, alternative: str) -> UsageError:
    return UsageError(
        f"{what} runs on machine {machine}, and a host program can join only local pods and "
        f"nodes; run the command on {machine}, or use '{alternative}'"
    )


def _node_of(cluster: str, namespace: str, pod: str) -> str:
    """Return the node of a pod according to the API server; "" if there is none."""
    import asyncio

    from podwire.cluster.client.pod_node import node_of

    entry = asyncio.run(node_of(_status(cluster), namespace, pod))
    return "" if entry is None else entry["name"]


def _nodes(cluster: str) -> tuple[list[Path], dict[str, str]]:
    """Return the sockets of this machine's nodes, and the machine of each other node."""
    directory = cluster_directory(cluster)
    if (directory / ROSTER).exists():
        from podwire.cluster.client.status import machines_of

        entries = machines_of(_status(cluster))
        remote = {each["name"]: each["machine"] for each in entries if "remote_pid" in each}
        return [Path(each["control"]) for each in entries if each["name"] not in remote], remote
    try:
        folder = socket_directory(directory / RUN)
        names = [name for name in os.listdir(folder) if name.endswith(CONTROL_SUFFIX)]
    except OSError:
        names = []
    nodes = [folder / name for name in names if name.removesuffix(CONTROL_SUFFIX) not in OTHERS]
    if not nodes:
        _status(cluster)  # raises with the reason
        raise UsageError(f"cluster {cluster!r} has no nodes")
    return sorted(nodes), {}


def _status(cluster: str) -> ClusterStatus:
    # These imports take longer than all else here, and most joins need no status.
    import asyncio

    from podwire.cluster.client.status import fetch_status

    return asyncio.run(fetch_status(cluster))


def _fault(cluster: str, nodes: Collection[str]) -> str:
    """Describe the injected fault of one of these nodes, with its remedy; "" if none has one."""
    from podwire.cluster.client.status import machines_of
    from podwire.emulator.net.faults import ProcessFault

    try:
        found = machines_of(_status(cluster))
    except PodwireError:
        return ""
    faults = ((node["name"], node.get("fault")) for node in found if node["name"] in nodes)
    return next((ProcessFault(fault, name).with_remedy() for name, fault in faults if fault), "")


def _request(
    cluster: str, paths: list[Path], pod: str, keeps: Pod | None = None
) -> tuple[Connection, Joined] | None:
    """Send the request to all nodes concurrently, and join the first that has the pod.

    ``pod`` is NAMESPACE/NAME, or "" for the network of the node itself.
    """
    asked: dict[int, Connection] = {}
    poll = select.poll()
    silent = []
    for path in paths:
        try:
            connection = Connection(path, pod, keeps)
        except OSError:
            silent.append(path.name.removesuffix(CONTROL_SUFFIX))
            continue
        asked[connection.fileno()] = connection
        poll.register(connection.fileno(), select.POLLIN)
    deadline, wait_s = time.monotonic() + RESPONSE_TIMEOUT_S, DIAGNOSE_AFTER_S
    try:
        while asked and (left := deadline - time.monotonic()) > 0:
            answers = poll.poll(min(left, wait_s) * 1000)
            if not answers and wait_s < left:
                wait_s = RESPONSE_TIMEOUT_S
                if why := _fault(cluster, [each.node for each in asked.values()]):
                    raise PodwireError(why)
            for descriptor, _ in answers:
                poll.unregister(descriptor)
                connection = asked.pop(descriptor)
                try:
                    found = joined_by(connection)
                except PodwireError as error:
                    connection.close()
                    if isinstance(error, OtherVersionError):
                        _status(cluster)  # raises it with the way to restart the cluster
                    raise
                if found is not None:
                    return connection, found
                connection.close()
    finally:
        for connection in asked.values():
            silent.append(connection.node)
            connection.close()
    if silent:
        where = f"pod {pod}" if pod else silent[0]
        raise PodwireError(f"{where}: no response from {', '.join(sorted(silent)[:10])}")
    return None


def joined_by(connection: Connection) -> Joined | None:
    """Read a node's response; None if it does not have the pod."""
    response, descriptors = connection.read()
    if response is None or response.get("missing"):
        return None
    if "error" in response:
        check_version(response)
        kind = UsageError if response.get("usage") else PodwireError
        advice = f"; run '{suggest('heal')}' first" if response.get("heal") else ""
        raise kind(response["error"] + advice)
    user, network = descriptors
    for each in descriptors:
        os.set_inheritable(each, False)
    if warning := response.get("warning"):
        print(f"podwire: warning: {warning}", file=sys.stderr)
    administers = bool(response.get("administers"))
    return Joined(user, network, response["hostname"], response["files"], None, administers)
