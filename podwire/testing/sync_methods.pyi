# Generated from Cluster by 'make generate'; do not edit.  See sync.py.
# Overloads are checked in Cluster, which marks those that overlap on purpose.
# mypy: disable-error-code=overload-overlap

import os
import ssl
from collections.abc import Awaitable
from collections.abc import Callable
from collections.abc import Mapping
from collections.abc import Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any
from typing import Literal
from typing import overload
from podwire import CapturedPacket
from podwire import Change
from podwire import Chaos
from podwire import Cluster
from podwire import Completed
from podwire import Finding
from podwire import InjectedFault
from podwire import Manifest
from podwire import Matrix
from podwire import Object
from podwire import Program
from podwire import Replica
from podwire import SyncProcess
from podwire import Timetable
from podwire import Topology
from podwire import Trace

class SyncMethods:
    def __init__(
        self,
        file: str | os.PathLike[str] | Mapping[str, Any] | None = None,
        *,
        nodes: int | None = None,
        network: str | os.PathLike[str] | None = None,
        name: str | None = None,
        era: str | None = None,
        ip_family: Literal["ipv4", "dual", "ipv6"] | None = None,
        dns: bool = True,
        rbac: bool | None = None,
        clients: int | None = None,
        zones: int | Mapping[str, Any] | None = None,
        racks: int | Sequence[str | Mapping[str, Any]] | None = None,
        topology: str | Mapping[str, Any] | None = None,
        topology_file: str | os.PathLike[str] | None = None,
        system_pods: bool = False,
        install_network: bool = True,
        timings: Mapping[str, Any] | None = None,
        images: Mapping[str, Any] | None = None,
        kubernetes: str | os.PathLike[str] | None = None,
        control_traffic: Literal["auto", "emulated", "host"] | None = None,
        cluster: Cluster | None = None,
    ) -> None:
        """Prepare a new cluster, or wrap the running ``cluster``."""

    @property
    def kubeconfig(self) -> Path:
        """The path of the cluster's kubeconfig, for ``KUBECONFIG``."""

    @property
    def nodes(self) -> tuple[str, ...]:
        """The host names of the nodes; raises ``UsageError`` if the cluster is not running."""

    @property
    def clients(self) -> tuple[str, ...]:
        """The names of the clients; raises ``UsageError`` if the cluster is not running."""

    @property
    def routers(self) -> tuple[str, ...]:
        """The names of the routers; raises ``UsageError`` if the cluster is not running."""

    def add_node(
        self,
        name: str = "",
        *,
        ip: str = "",
        rack: str = "",
        machine: str | None = None,
        overcommit: bool = False,
    ) -> str:
        """Add a node, as ``podwire nodes add`` does, and return its name when it is ready.  See ``Cluster.add_node``."""

    def remove_node(self, name: str, *, force: bool = False) -> None:
        """Evict a node's pods and remove the node, as ``podwire nodes remove`` does.  See ``Cluster.remove_node``."""

    def apply(self, manifest: Manifest, *, namespace: str = "default") -> list[Object]:
        """Create or update objects with server-side apply, and return them as stored.  See ``Cluster.apply``."""

    def get(self, name: str, *, namespace: str = "default") -> Object:
        """Return the object ``KIND/NAME``, such as ``deployment/web``, as a dictionary.  See ``Cluster.get``."""

    def delete(self, name: str, *, namespace: str = "default") -> None:
        """Delete the object ``KIND/NAME`` and its dependents, without waiting for them.  See ``Cluster.delete``."""

    @overload
    def wait(
        self,
        name: str,
        condition: Literal["delete"],
        *,
        namespace: str = "default",
        timeout: float = 30.0,
    ) -> None:
        """Wait until the object ``KIND/NAME`` meets a condition; return it, or None if deleted.  See ``Cluster.wait``."""

    @overload
    def wait(
        self,
        name: str,
        condition: str = "ready",
        *,
        namespace: str = "default",
        timeout: float = 30.0,
    ) -> Object:
        """Wait until the object ``KIND/NAME`` meets a condition; return it, or None if deleted.  See ``Cluster.wait``."""

    def exec(
        self,
        where: str,
        *argv: str,
        stdin: str = "",
        container: str = "",
        namespace: str = "default",
        check: bool = False,
    ) -> Completed:
        """Run a command in a pod or on a node, and return its ``Completed`` result.  See ``Cluster.exec``."""

    def logs(
        self,
        pod: str,
        *,
        container: str = "",
        previous: bool = False,
        namespace: str = "default",
    ) -> str:
        """Return the log that a container has written so far, like ``kubectl logs``.  See ``Cluster.logs``."""

    def trace(
        self,
        source: str,
        target: str,
        *,
        udp: bool = False,
        namespace: str = "default",
        insecure: bool = False,
        ip_version: int | None = None,
    ) -> Trace:
        """Probe a target as a client would and return the ``Trace``, like ``podwire trace``.  See ``Cluster.trace``."""

    def trace_matrix(
        self,
        *,
        namespace: str = "default",
        nodes: bool = False,
        ip_version: int | None = None,
    ) -> Matrix:
        """Return who can reach whom, like ``podwire trace --matrix``.  See ``Cluster.trace_matrix``."""

    def diagnose(
        self,
        *,
        notes: bool = False,
        strict_probes: bool = False,
    ) -> list[Finding]:
        """Return the cluster's problems, the most likely cause first, like ``podwire diagnose``.  See ``Cluster.diagnose``."""

    def changes(self) -> list[Change]:
        """Return what users and their programs have changed, like ``podwire changes``.  See ``Cluster.changes``."""

    def capture(
        self,
        where: str,
        interface: str = "eth0",
        *,
        namespace: str = "default",
    ) -> AbstractContextManager[list[CapturedPacket]]:
        """Capture the IP packets of an interface during a ``with`` block.  See ``Cluster.capture``."""

    def cut(
        self,
        near: str,
        far: str | None = None,
        *,
        one_way: bool = False,
        namespace: str = "default",
        may_miss: bool = False,
    ) -> AbstractContextManager[InjectedFault]:
        """Partition nodes or pods during a ``with`` block, like ``podwire cut``.  See ``Cluster.cut``."""

    def impair(
        self,
        near: str,
        far: str | None = None,
        *,
        loss: float | str = 0,
        delay: float | str = 0,
        jitter: float | str = 0,
        rate: int | str = 0,
        duplicate: float | str = 0,
        reorder: float | str = 0,
        corrupt: float | str = 0,
        mtu: int = 0,
        port: int = 0,
        one_way: bool = False,
        namespace: str = "default",
        may_miss: bool = False,
    ) -> AbstractContextManager[InjectedFault]:
        """Degrade a link during a ``with`` block, like ``podwire impair``.  See ``Cluster.impair``."""

    def reset(
        self,
        near: str,
        far: str | None = None,
        *,
        silent: bool = False,
        namespace: str = "default",
        may_miss: bool = False,
    ) -> int:
        """Reset established TCP connections, like ``podwire reset``, and return their number.  See ``Cluster.reset``."""

    def crash(
        self,
        machine: str,
        *,
        namespace: str = "default",
        one: bool = False,
        may_miss: bool = False,
    ) -> AbstractContextManager[None]:
        """Kill a node, server, program or pod, and restart it when the ``with`` block exits.  See ``Cluster.crash``."""

    def poweroff(
        self,
        machine: str,
        *,
        may_miss: bool = False,
    ) -> AbstractContextManager[None]:
        """Power off a node or server, and restart it when the ``with`` block exits.  See ``Cluster.poweroff``."""

    def hang(
        self,
        machine: str,
        *,
        namespace: str = "default",
        one: bool = False,
        may_miss: bool = False,
    ) -> AbstractContextManager[None]:
        """Freeze a node, server, program or pod until the ``with`` block exits.  See ``Cluster.hang``."""

    def slow(
        self,
        machine: str,
        *,
        delay: float | str = 0.5,
        namespace: str = "default",
        one: bool = False,
        may_miss: bool = False,
    ) -> AbstractContextManager[None]:
        """Delay the responses of a node, server, program or pod during a ``with`` block.  See ``Cluster.slow``."""

    def incident(
        self,
        name: str,
        nodes: str | None = None,
        *,
        probability: float | str = 100,
        may_miss: bool = False,
    ) -> AbstractContextManager[None]:
        """Give nodes a kernel bug during a ``with`` block, like ``podwire incident``.  See ``Cluster.incident``."""

    def delete_pod(
        self,
        name: str,
        *,
        namespace: str = "default",
        may_miss: bool = False,
    ) -> str | None:
        """Delete one pod gracefully, like ``kubectl delete pod --wait=false``; return its name.  See ``Cluster.delete_pod``."""

    def rollout_restart(
        self,
        name: str,
        *,
        namespace: str = "default",
        may_miss: bool = False,
    ) -> None:
        """Start to replace the pods of a workload, like ``kubectl rollout restart``.  See ``Cluster.rollout_restart``."""

    def drain(self, node: str, *, may_miss: bool = False) -> AbstractContextManager[None]:
        """Drain a node like ``kubectl drain`` during a ``with`` block.  See ``Cluster.drain``."""

    def schedule(
        self,
        timetable: Timetable,
        *,
        may_miss: bool = False,
    ) -> AbstractContextManager[None]:
        """Inject faults at scheduled times during a ``with`` block.  See ``Cluster.schedule``."""

    def sysctl(
        self,
        node: str,
        name: str,
        value: object,
        *,
        may_miss: bool = False,
    ) -> AbstractContextManager[None]:
        """Set a kernel parameter of a node, and restore it when the ``with`` block exits.  See ``Cluster.sysctl``."""

    def mtu(
        self,
        node: str,
        size: int,
        *,
        interface: str = "eth0",
        may_miss: bool = False,
    ) -> AbstractContextManager[None]:
        """Set the MTU of a node's interface, and restore it when the ``with`` block exits.  See ``Cluster.mtu``."""

    def chaos(
        self,
        *,
        targets: str | Sequence[str] | None = None,
        faults: str | Sequence[str] | None = None,
        seed: int | None = None,
        max_duration: float | str | None = None,
        control_plane: bool = False,
    ) -> AbstractContextManager[Chaos]:
        """Inject random, overlapping faults during a ``with`` block.  See ``Cluster.chaos``."""

    def call[T](
        self,
        function: Callable[..., Awaitable[T]],
        *args: Any,
        pod: str = "",
        node: str = "",
        namespace: str = "default",
        service_account: str = "",
        may_fail: type[BaseException] | tuple[type[BaseException], ...] = (),
        allow_programs: Sequence[str] = (),
    ) -> T:
        """Run the coroutine ``function(*args)`` inside a pod, and return its result.  See ``Cluster.call``."""

    def url(self, service: str, *, port: int = 0, namespace: str = "default") -> str:
        """Return a loopback URL at which host programs, including browsers, reach a Service.  See ``Cluster.url``."""

    def serve(
        self,
        program: Program,
        *,
        name: str = "",
        image: str = "",
        container: str = "",
        port: int | None = None,
        node: str = "",
        namespace: str = "default",
        tls: ssl.SSLContext | None = None,
        replicas: int | None = None,
        kind: Literal["Pod", "Deployment", "StatefulSet"] = "Pod",
        grace_period: int = 30,
        pre_stop: int = 0,
        service_account: str = "",
        startup_timeout: float | None = None,
        may_fail: type[BaseException] | int | tuple[type[BaseException] | int, ...] = (),
        allow_programs: Sequence[str] = (),
        shared: bool = False,
        separate: Sequence[str] = (),
    ) -> AbstractContextManager[None]:
        """Run Python code as a pod, usually behind a Service, during a ``with`` block.  See ``Cluster.serve``."""

    @overload
    def run(
        self,
        argv: Sequence[str],
        *,
        image: str,
        container: str = "",
        port: int | None = None,
        namespace: str = "default",
        may_fail: int | tuple[int, ...] = (),
        allow_programs: Sequence[str] = (),
        **options: Any,
    ) -> AbstractContextManager[None]:
        """Run a host command as a pod during a ``with`` block, in real time.  See ``Cluster.run``."""

    @overload
    def run(
        self,
        argv: Sequence[str] | Callable[[Replica], Sequence[str]],
        *,
        name: str,
        port: int | None = None,
        ports: Sequence[int] = (),
        node: str = "",
        namespace: str = "default",
        service_account: str = "",
        replicas: None = None,
        ready: Callable[[Replica], Awaitable[object]] | None = None,
        restart: bool = False,
        startup_timeout: float | None = None,
        may_fail: int | tuple[int, ...] = (),
        **options: Any,
    ) -> AbstractContextManager[SyncProcess]:
        """Run a host command as a pod during a ``with`` block, in real time.  See ``Cluster.run``."""

    @overload
    def run(
        self,
        argv: Sequence[str] | Callable[[Replica], Sequence[str]],
        *,
        name: str,
        port: int | None = None,
        ports: Sequence[int] = (),
        node: str = "",
        namespace: str = "default",
        service_account: str = "",
        replicas: int,
        ready: Callable[[Replica], Awaitable[object]] | None = None,
        restart: bool = False,
        startup_timeout: float | None = None,
        may_fail: int | tuple[int, ...] = (),
        **options: Any,
    ) -> AbstractContextManager[dict[str, SyncProcess]]:
        """Run a host command as a pod during a ``with`` block, in real time.  See ``Cluster.run``."""

    def topology(self) -> Topology:
        """Return the machines, their interfaces and states, the links and the active faults.  See ``Cluster.topology``."""
