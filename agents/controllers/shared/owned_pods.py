"""Creates and deletes the pods of one kind of workload."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Emit, Plan
from podwire.agents.controllers.shared.core.claims import (
    OWNER_INDEX,
    Standing,
    adopters,
    by_controller,
    candidates,
    claim,
    owned_by,
    owner_key,
)
from podwire.agents.controllers.shared.core.expectations import Expectations
from podwire.agents.controllers.shared.core.versions import SeenVersions
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import is_deleting, key_of, object_reference, uid_of
from podwire.emulator.kube.client.resource import PODS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.labels import Selector
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.workqueue import WorkQueue

# What ``OwnedPods`` writes; part of ``events`` in the record of each controller that uses it.
POD_EVENTS = ("SuccessfulCreate", "FailedCreate", "SuccessfulDelete", "FailedDelete")


class OwnedPods:
    """Claims, creates and deletes the pods, and queues their owners when they change.

    An owner's pods may only be counted if ``settled`` is true: before, the informer has not
    reported all creations and deletions.
    """

    def __init__(self, context: ControllerContext, owners: Resource, queue: WorkQueue) -> None:
        """``queue`` gets the key of every one of ``owners`` whose pods have changed."""
        self._context = context
        self._resource = owners
        self._queue = queue
        self._owners = context.informer(owners)
        self._pods = context.informer(PODS)
        self._pods.add_index(OWNER_INDEX, by_controller)
        self._expectations = Expectations()
        # The pods that each existing owner had at its last claim.
        self._seen: dict[str, SeenVersions[Standing]] = {}
        self._owners.add_handler(self._on_owner)
        self._pods.add_handler(self._on_pod)

    def _on_owner(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is None and old is not None:
            self._expectations.forget(key_of(old))
            self._seen.pop(key_of(old), None)

    def _on_pod(self, event: str, old: Object | None, new: Object | None) -> None:
        pod = new if new is not None else old
        assert pod is not None
        key = owner_key(pod, self._resource)
        if key is not None:
            if event == "ADDED":
                self._expectations.creation_seen(key)
            if new is None or is_deleting(new):
                self._expectations.deletion_seen(key, uid_of(pod))
            self._queue.add(key)
        if new is None:
            return
        former = owner_key(old, self._resource) if old is not None else None
        if former not in (None, key):
            # Released: its former owner has one less.
            self._queue.add(former)
        for owner in adopters(new, self._owners.lister):
            self._queue.add(key_of(owner))

    def settled(self, owner: Object) -> bool:
        """Whether the informer has reported all changes to the pods; call it before ``claim``."""
        return self._expectations.satisfied(key_of(owner), self._context.clock.monotonic())

    async def claim(self, owner: Object, selector: Selector) -> list[Object]:
        """The owner's pods, after adopting and releasing."""
        key, pods = key_of(owner), candidates(owner, self._pods.lister)
        exists = self._owners.lister.get_by_key(key) is not None
        seen = self._seen.setdefault(key, SeenVersions()) if exists else None
        claims = claim(owner, self._resource, selector, pods, PODS, seen)
        await self._context.carry_out(Plan(claims.patches))
        return claims.mine

    def of(self, owner: Object) -> list[Object]:
        """Pods that name ``owner`` as their controller."""
        return owned_by(owner, self._pods.lister)

    async def create(self, owner: Object, pods: Sequence[Object]) -> None:
        """Create pods in batches of 1, 2, 4, …, so that a quota error costs few requests.

        Raises the first ApiError after its batch; there is an event FailedCreate, too.
        """
        key, now = key_of(owner), self._context.clock.monotonic()
        self._expectations.expect_creations(key, len(pods), now)
        done, size = 0, 1
        while done < len(pods):
            batch = pods[done : done + size]
            results = await asyncio.gather(
                *(self._create_one(owner, pod) for pod in batch), return_exceptions=True
            )
            done += len(batch)
            size *= 2
            failures = [result for result in results if isinstance(result, BaseException)]
            if failures:
                for _ in range(len(failures) + len(pods) - done):
                    self._expectations.creation_seen(key)
                raise failures[0]

    async def _create_one(self, owner: Object, pod: Object) -> None:
        try:
            await self._context.client.create(PODS, pod)
        except ApiError as error:
            if error.is_namespace_terminating:
                # The owner is about to go as well.
                self._expectations.creation_seen(key_of(owner))
                return
            self._record_event(owner, "Warning", "FailedCreate", f"Error creating: {error}")
            raise
        self._record_event(owner, "Normal", "SuccessfulCreate", f"Created pod: {name_of(pod)}")

    async def delete(self, owner: Object, pods: Sequence[Object]) -> None:
        """Delete pods concurrently; raises the first ApiError after all were tried."""
        key, now = key_of(owner), self._context.clock.monotonic()
        for pod in pods:
            self._expectations.expect_deletion(key, uid_of(pod), now)
        results = await asyncio.gather(
            *(self._delete_one(owner, key, pod) for pod in pods), return_exceptions=True
        )
        for result in results:
            if isinstance(result, BaseException):
                raise result

    async def _delete_one(self, owner: Object, key: str, pod: Object) -> None:
        try:
            await self._context.client.delete(
                PODS, namespace_of(pod), name_of(pod), uid=uid_of(pod)
            )
        except ApiError as error:
            self._expectations.deletion_seen(key, uid_of(pod))
            if error.is_not_found or error.is_conflict:
                return
            self._record_event(owner, "Warning", "FailedDelete", f"Error deleting: {error}")
            raise
        except BaseException:
            self._expectations.deletion_seen(key, uid_of(pod))
            raise
        self._record_event(owner, "Normal", "SuccessfulDelete", f"Deleted pod: {name_of(pod)}")

    def _record_event(self, owner: Object, type_: str, reason: str, message: str) -> None:
        reference = object_reference(owner, self._resource)
        self._context.emit(Emit(reference, type_, reason, message))
