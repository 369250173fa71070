"""Sends one pod's status to the API server, whenever it has changed, and deletes the pod."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.kubelet.core.status import build_status, closed_readiness_gates, own_status
from podwire.emulator.base.notices import level_of
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.meta import resource_version
from podwire.emulator.kube.client.resource import PODS

if TYPE_CHECKING:
    from podwire.agents.kubelet.core.record import PodRecord
    from podwire.agents.kubelet.core.spec import PodSpec
    from podwire.agents.kubelet.node_runtime import NodeRuntime

API_RETRY_S: Final = 0.5
# The API server counts as busy if a status write takes longer than this.
BUSY_S: Final = 0.02
# A pod whose images are present starts within this many round trips to the API server.
HOLD_FACTOR: Final = 4.0
MAX_HOLD_S: Final = 5.0
# The least time between two restorations of an overwritten status.  The other client may overwrite
# it again immediately: the node lifecycle controller does while the node's heartbeat is delayed.
RESTORE_INTERVAL_S: Final = 1.0


class FirstStatuses:
    """Spares a busy API server the status that each pod of a node sends before it starts.

    Pods send that status one at a time.  If the server is busy, a pod also waits for a few round
    trips.  Most pods have started by then, so their first write already reports them as running.
    Upstream's status manager, too, sends one status at a time, the newest of each pod.
    """

    def __init__(self) -> None:
        self.turn = asyncio.Lock()
        self.answer_s = 0.0
        """How long the API server took to answer the node's last status."""

    async def wait(self, started: asyncio.Event) -> bool:
        """Acquire ``turn``; return False without it if ``started`` is set during a long wait."""
        if not await self._take(started):
            return False
        if self.answer_s <= BUSY_S:
            return True
        try:
            if not await wait_for_event(started, min(HOLD_FACTOR * self.answer_s, MAX_HOLD_S)):
                return True
        except BaseException:
            self.turn.release()
            raise
        self.turn.release()
        return False

    async def _take(self, started: asyncio.Event) -> bool:
        if not self.turn.locked():
            return await self.turn.acquire()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(BUSY_S):
                return await self.turn.acquire()
        taking = asyncio.ensure_future(self.turn.acquire())
        starting = asyncio.ensure_future(started.wait())
        try:
            await asyncio.wait((taking, starting), return_when=asyncio.FIRST_COMPLETED)
        except BaseException:
            taking.add_done_callback(self._give_back)
            raise
        finally:
            starting.cancel()
            taking.cancel()
        return taking.done()

    def _give_back(self, taking: asyncio.Task[Any]) -> None:
        if not taking.cancelled():
            self.turn.release()


class StatusSender:
    """One pod's status; ``pod`` is its newest object, ``due`` is set when it may have changed."""

    def __init__(self, node: NodeRuntime, pod: PodSpec, record: PodRecord) -> None:
        self.pod = pod
        self.due = asyncio.Event()
        self._node = node
        self._record = record
        self._sent: dict[str, Any] | None = None
        # The status as the API server stored it, and its resourceVersion.
        self._stored: dict[str, Any] = {}
        self._stored_version = 0
        self._is_overwritten = False
        self._may_restore_at = 0.0

    def update(self, pod: PodSpec) -> None:
        """Take a changed object; send our status again if another client has overwritten it.

        The node lifecycle controller does that: it sets Ready=False on the pods of a node that does
        not renew its lease.
        """
        if closed_readiness_gates(pod) != closed_readiness_gates(self.pod):
            self.due.set()
        self.pod = pod
        if resource_version(pod.obj) <= self._stored_version or self._sent is None:
            return
        if own_status(pod.obj.get("status") or {}) != own_status(self._stored):
            self._sent = None
            self._is_overwritten = True
            self._record.condition_times.clear()
            self.due.set()

    def forget_version(self) -> None:
        """Take the next object for newer than the last write, because etcd's data was replaced."""
        self._stored_version = 0

    def build(self) -> dict[str, Any]:
        """The current status."""
        now = self._node.role.clock.time()
        return build_status(self.pod, self._record, self._node.config, now)

    async def run(self, first: dict[str, Any]) -> None:
        """Send ``first``, the initial status, then the current one whenever ``due`` is set."""
        firsts = self._node.first_statuses
        if await firsts.wait(self.due):
            try:
                # ``first`` would erase the condition of a gate that was set during the wait.
                await self._try(None if self._follows_readiness_gates() else first)
            finally:
                firsts.turn.release()
        while True:
            await self.due.wait()
            if self._is_overwritten:
                await self._wait_to_restore()
            self.due.clear()
            await self._try()

    async def _wait_to_restore(self) -> None:
        monotonic = self._node.role.clock.monotonic
        if (wait_s := self._may_restore_at - monotonic()) > 0:
            await asyncio.sleep(wait_s)
        self._is_overwritten = False
        self._may_restore_at = monotonic() + RESTORE_INTERVAL_S

    async def _try(self, status: dict[str, Any] | None = None) -> None:
        """Send a status; if that fails, the current one is due a little later."""
        try:
            await self.send(status)
        except ApiError as error:
            if error.is_not_found:
                return
            if not (error.is_conflict and self._follows_readiness_gates()):
                self._node.role.log.warning("status of pod %s: %s", self.pod.key, error)
            await self._later()
        except ApiUnreachableError:
            await self._later()

    def _follows_readiness_gates(self) -> bool:
        return bool(self.pod.obj["spec"].get("readinessGates")) and not self._record.terminating

    async def _later(self) -> None:
        await asyncio.sleep(API_RETRY_S)
        self.due.set()

    async def send(self, status: dict[str, Any] | None = None) -> None:
        """Send a status, by default the current one, if it has changed since the last.

        Raises ApiError, ApiUnreachableError.
        """
        await self._node.role.gate.until_open()
        if status is None:
            status = self.build()
        if status == self._sent:
            return
        pod = self.pod
        # With the uid, the write fails for a later pod with the same name.
        metadata = {"uid": pod.uid}
        if self._follows_readiness_gates():
            # The write replaces all conditions, so it must fail if a gate has just changed.
            version = max(resource_version(pod.obj), self._stored_version)
            metadata["resourceVersion"] = str(version)
        body = {"metadata": metadata, "status": status}
        monotonic = self._node.role.clock.monotonic
        began_s = monotonic()
        stored = await self._node.client.patch(
            PODS, pod.namespace, pod.name, body, "merge", subresource="status"
        )
        self._node.first_statuses.answer_s = monotonic() - began_s
        self._sent = status
        self._stored = stored.get("status") or {}
        self._stored_version = resource_version(stored)
        if resource_version(self.pod.obj) > self._stored_version:
            self.update(self.pod)

    async def delete_pod(self) -> bool:
        """Send the final status, then delete the object; returns False if that needs a retry."""
        pod, node = self.pod, self._node
        try:
            await self.send()
            await node.client.delete(PODS, pod.namespace, pod.name, grace_period_s=0, uid=pod.uid)
        except ApiError as error:
            if not (error.is_not_found or error.is_conflict):
                node.role.log.warning("cannot delete pod %s: %s", pod.key, error)
                return False
        except ApiUnreachableError as error:
            node.role.log.log(level_of(error), "cannot delete pod %s: %s", pod.key, error)
            return False
        return True
