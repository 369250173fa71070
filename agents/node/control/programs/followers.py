"""Reports the state of containers to the owners of programs that run outside the node.

``podwire/cluster/client/container_watch.py`` is the other side.  An owner acknowledges each state
when its program has followed, so a fault has taken effect when ``until_acknowledged`` returns.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.agents.kubelet.outside_container import OutsideContainer
from podwire.agents.kubelet.replaced_images import variables_of
from podwire.agents.kubelet.replaced_users import file_access_of
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.net.faults import HANG
from podwire.emulator.userland.program_io import read_text
from podwire.emulator.userland.workloads.in_cluster import ACCOUNT, ACCOUNT_FILES

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable

    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.daemon import Kubelet
    from podwire.agents.kubelet.worker import PodWorker
    from podwire.emulator.host.control.node_messages import ContainerEnvironment, ContainerReport
    from podwire.emulator.host.sockets.control import Call

# How often to look for a pod that the kubelet does not know, as after a reboot.
POLL_S: Final = 0.5
RESOLVER_FILES: Final = ("/etc/resolv.conf", "/etc/hosts")


@dataclass(eq=False)
class _Follower:
    pod: str
    # Both are empty for the first container, whatever runs in it.
    container: str
    rule: str
    # The last state on which the owner has acted.
    acknowledged: ContainerReport | None = None
    # Whether the owner has set the container's readiness, which then ends with the owner.
    # ``Cluster.call`` merely follows a container.
    reports_readiness: bool = False


class Followers:
    """The owners that follow containers of one node."""

    def __init__(self, kubelet: Callable[[], Kubelet | None]) -> None:
        self._kubelet = kubelet
        self._followers: dict[_Follower, None] = {}
        self._changed = asyncio.Event()
        # The kind of fault that the whole node is about to have, or "".
        self.halted = ""

    def notify(self) -> None:
        """Look at all containers again."""
        self._changed.set()
        self._changed = asyncio.Event()

    async def until_acknowledged(self) -> None:
        """Return when all owners have acted on the current state of their containers."""
        while any(each.acknowledged != self._report(each) for each in self._followers):
            await self._changed.wait()

    async def follow(self, call: Call) -> AsyncGenerator[ContainerReport]:
        """Yield each state of a container, until its pod is deleted."""
        selected = call.param("container", str, ""), call.param("rule", str, "")
        follower = _Follower(call.param("pod", str), *selected)
        has_existed = call.param("has_existed", bool)
        if "/" not in follower.pod:
            raise UsageError(f"expected NAMESPACE/POD, got {follower.pod!r}")
        self._followers[follower] = None
        listening = asyncio.create_task(self._listen(follower, call), name="follower")
        try:
            sent, uid = None, call.param("uid", str, "")
            while True:
                changed, kubelet = self._changed, self._kubelet()
                worker = None if kubelet is None else kubelet.workers.get(follower.pod)
                if worker is not None and uid not in ("", worker.pod.uid):
                    return  # a StatefulSet has replaced the pod
                if (report := self._report(follower)) != sent:
                    is_new = uid and (sent is None or sent["container"] != report["container"])
                    sent, container = report, self._container(follower)
                    if is_new and worker and container:
                        report = _with_environment(report, container, worker)
                    yield report
                    continue
                if has_existed and kubelet is not None and kubelet.lacks(follower.pod):
                    return
                has_existed |= worker is not None
                await wait_for_event(changed, POLL_S if report["state"] == "exited" else None)
        finally:
            listening.cancel()
            del self._followers[follower]
            if follower.reports_readiness:
                self._set_ready(follower, None, is_ready=False)
            self.notify()

    async def _listen(self, follower: _Follower, call: Call) -> None:
        while True:
            match await call.feed.get():
                case {"acknowledged": report}:
                    follower.acknowledged = report
                    self.notify()
                case {"container": str(run), "ready": bool(is_ready)}:
                    follower.reports_readiness = True
                    self._set_ready(follower, run, is_ready=is_ready)
                case {"container": str(run), "log": str(text)}:
                    container = self._container(follower)
                    if container and container.container_id == run:
                        container.stderr.write(text.encode(errors="replace"))
                case {"container": str(run), "exit_code": int(code)}:
                    container, kubelet = self._container(follower), self._kubelet()
                    if kubelet and container and container.container_id == run:
                        container.killed_code = code
                        kubelet.workers[follower.pod].signal(container.spec.name, "KILL")

    def _set_ready(self, follower: _Follower, run: str | None, *, is_ready: bool) -> None:
        container, kubelet = self._container(follower), self._kubelet()
        if kubelet and container and run in (None, container.container_id):
            kubelet.workers[follower.pod].set_program_ready(container.spec.name, is_ready=is_ready)

    def _container(self, follower: _Follower) -> Container | None:
        kubelet = self._kubelet()
        worker = None if kubelet is None else kubelet.workers.get(follower.pod)
        if worker is None:
            return None
        container = worker.containers.get(follower.container or worker.pod.containers[0].name)
        return container if container and follower.rule in ("", container.rule) else None

    def _report(self, follower: _Follower) -> ContainerReport:
        container = self._container(follower)
        if container is None or self.halted not in ("", HANG):
            return {"state": "exited", "container": "", "signals": 0}
        is_frozen = container.is_frozen or self.halted == HANG
        return {
            "state": "frozen" if is_frozen else "running",
            "container": container.container_id,
            "signals": container.signals if isinstance(container, OutsideContainer) else 0,
        }


def _with_environment(
    report: ContainerReport, container: Container, worker: PodWorker
) -> ContainerReport:
    env, files = container.env.items(), container.files
    variables = {key: text for key, text in env if key.startswith(("KUBERNETES_", "HOSTNAME"))}
    paths = {name: f"{ACCOUNT}/{name}" for name in ACCOUNT_FILES}
    account = {
        name: files.read(path).decode() for name, path in paths.items() if files.exists(path)
    }
    environment: ContainerEnvironment = {
        "hostname": container.sandbox.hostname,
        "variables": variables_of(container) if container.rule else variables,
        "account": account,
        "resolver_files": {path: read_text(files.read, path) for path in RESOLVER_FILES},
        "mounts": worker.mounts_of(container),
        "access": file_access_of(container),
    }
    return {**report, "environment": environment}
