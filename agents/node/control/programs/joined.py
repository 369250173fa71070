"""Lets host programs run in the network of a pod or of the node.

A program joins over the control socket: it receives a descriptor of the host network namespace that
backs the emulated one, and keeps the connection open until it exits.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import struct
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents.kubelet.core.resolv_conf import resolv_conf
from podwire.agents.kubelet.sandbox import hosts_file
from podwire.agents.node.control.programs.host_containers import Keeper
from podwire.emulator.base import task_order
from podwire.emulator.base.control_frames import frame
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.host.linux.core.remedies import explain
from podwire.emulator.host.linux.runner_client import NoNamespacesError
from podwire.emulator.host.linux.trials import read_machine
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Generator

    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.agents.kubelet.worker import PodWorker
    from podwire.agents.pod_network.node_config import NodeConfig
    from podwire.emulator.host.linux.host_namespaces import HostNamespace, HostNamespaces
    from podwire.emulator.host.sockets.control import Call
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs

# A program waits up to 10 s for the sandbox of a starting pod, which a busy host can need.
SANDBOX_POLLS: Final = 500
POLL_S: Final = 0.02
RESOLV_CONF: Final = "/etc/resolv.conf"
HOSTS: Final = "/etc/hosts"
# The process, user and group of a socket's peer.
CREDENTIALS: Final = struct.Struct("iII")


class ProgramEnvironment(NamedTuple):
    """Where a program runs; ``files`` replace the host's files at the same paths."""

    ns: NetNs
    hostname: str
    files: dict[str, bytes]


class JoinedPrograms:
    """The programs that have joined one node or its pods."""

    def __init__(
        self,
        config: NodeConfig,
        kernel: Kernel,
        kubelet: Callable[[], Kubelet | None],
        host_namespaces: HostNamespaces,
        node_joiners: list[int],
    ) -> None:
        """``node_joiners`` gets the PIDs of the processes that have joined the node itself."""
        self._node_joiners = node_joiners
        self._config = config
        self._kernel = kernel
        self._kubelet = kubelet
        self._host_namespaces = host_namespaces

    async def serve(
        self, call: Call, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Serve one program: ``{"pod"}`` is ``namespace/name``, or "" for the node itself.

        The response has ``hostname``, ``files``, and the descriptors of the user and the network
        namespace; or ``missing`` if the pod is not on this node; or ``error``.  When the network is
        removed, ``gone`` follows.  If the program ``owns`` its pod, any exit deletes the pod.  A
        client that ``keeps`` a pod, given by its UID, runs the program of its first container, or
        of the ``container`` that ``rule`` has selected; see ``host_containers.py``.
        """
        pod, keeps = call.param("pod", str), call.param("keeps", str, "")
        kubelet = self._kubelet()
        worker = kubelet.find(*pod.split("/", 1)) if kubelet and pod else None
        if worker is not None and worker.fault and not keeps:
            text = f"pod {pod} has an injected {worker.fault} fault"
            writer.write(frame({"error": text, "heal": True}))
            return
        if keeps and (worker is None or worker.pod.uid != keeps or worker.record.terminating):
            writer.write(frame({"missing": True}))
            return
        try:
            place = await self._find(pod)
            if place is None:
                writer.write(frame({"missing": True}))
                return
            host_ns = await self._host_namespaces.get(place.ns, place.hostname)
        except NoNamespacesError as error:
            reason = explain(read_machine(), error.errno, str(error))
            writer.write(frame({"error": f"cannot run real programs: {reason}"}))
            return
        except PodwireError as error:
            usage = isinstance(error, UsageError)
            writer.write(frame({"error": str(error), "usage": usage}))
            return
        answer: dict[str, object] = {"hostname": place.hostname, "files": place.files}
        answer["administers"] = bool(self._host_namespaces.links_of(place.ns))
        answer["warning"] = self._host_namespaces.warning_for(place.ns)
        self._send(writer, answer, (self._host_namespaces.user_namespace, host_ns.network))
        selected = call.param("container", str, ""), call.param("rule", str, "")
        keeper = Keeper(worker, writer, *selected) if worker and keeps else None
        serving = reader.read() if keeper is None else keeper.serve(reader)
        gone = frame({"gone": f"pod {pod}" if pod else self._config.name})
        with _joined(self._joiners_of(pod, worker), writer):
            is_gone = await _is_gone_first(host_ns, serving, lambda: writer.write(gone))
        if not is_gone and pod and call.param("owns", bool, False) and kubelet is not None:
            await kubelet.delete_pod(*pod.split("/", 1))

    def _joiners_of(self, pod: str, worker: PodWorker | None) -> list[int] | None:
        """Return the list for the client's PID; None if the pod has a dedicated network."""
        if not pod:
            return self._node_joiners
        return worker.joiners if worker is not None and worker.pod.host_network else None

    @staticmethod
    def _send(
        writer: asyncio.StreamWriter, answer: dict[str, Any], descriptors: tuple[int, ...]
    ) -> None:
        """Send the first frame with descriptors, which asyncio's transports cannot carry."""
        number = os.dup(writer.get_extra_info("socket").fileno())
        with socket.socket(fileno=number) as connection:
            socket.send_fds(connection, [frame(answer)], descriptors)

    async def _find(self, pod: str) -> ProgramEnvironment | None:
        if not pod:
            return self._node()
        kubelet = self._kubelet()
        worker = None if kubelet is None else kubelet.find(*pod.split("/", 1))
        if worker is None or kubelet is None:
            return None
        for _ in range(SANDBOX_POLLS):
            if worker.sandbox is not None or worker.record.sandbox_gone:
                break
            await asyncio.sleep(POLL_S)
        sandbox = worker.sandbox
        if sandbox is None:
            raise UsageError(
                f"pod {pod} has no network: it has terminated or cannot start (kubectl describe "
                f"pod {worker.pod.name} -n {worker.pod.namespace})"
            )
        config = kubelet.config
        files = {
            HOSTS: hosts_file(worker.pod, sandbox, config),
            RESOLV_CONF: resolv_conf(worker.pod, config, config.read_resolv_conf()).text,
        }
        return ProgramEnvironment(sandbox.ns, sandbox.hostname, files)

    def _node(self) -> ProgramEnvironment:
        name, ip = self._config.name, format_ip(self._config.ip)
        files = {HOSTS: f"127.0.0.1\tlocalhost\n{ip}\t{name}\n".encode(), RESOLV_CONF: b""}
        for path in files:
            try:
                files[path] = (self._config.root / path.lstrip("/")).read_bytes()
            except OSError:
                continue  # the node has no separate one
        return ProgramEnvironment(self._kernel.root, name, files)


@contextlib.contextmanager
def _joined(joiners: list[int] | None, writer: asyncio.StreamWriter) -> Generator[None]:
    """Keep the client's PID in ``joiners``, for a pod's faults and for the guard of etcd."""
    if joiners is None:
        yield
        return
    peer = writer.get_extra_info("socket")
    credentials = peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size)
    pid = CREDENTIALS.unpack(credentials)[0]
    joiners.append(pid)
    try:
        yield
    finally:
        joiners.remove(pid)


async def _is_gone_first(
    host_ns: HostNamespace, serving: Awaitable[object], on_gone: Callable[[], None]
) -> bool:
    """Wait until the host network namespace (True) or the program is gone."""
    host_ns.on_gone.add(on_gone)
    gone = asyncio.ensure_future(host_ns.gone.wait())
    left = asyncio.ensure_future(serving)
    try:
        await asyncio.wait({gone, left}, return_when=asyncio.FIRST_COMPLETED)
        return host_ns.gone.is_set()
    finally:
        host_ns.on_gone.discard(on_gone)
        gone.cancel()
        left.cancel()
        await task_order.join(gone, left)
