"""Undoes a test's changes to the objects of a cluster that outlasts it.

The cleanup compares the objects with their earlier state, writes what differs, and repeats that
until nothing does.  Only the extent of that state depends on the cluster.  A shared one is the
test's alone, so ``shared_cleanup`` compares all objects.  In an ``attached`` one, the control plane
has kept the earlier state of those that the test has written.
"""

from __future__ import annotations

import asyncio
import collections
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import is_deleting, uid_of
from podwire.testing.conditions import is_ready

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient

WORKLOADS: Final = ("deployments", "daemonsets", "statefulsets")
# Kinds that create other objects, and kinds that contain them.
OWNERS: Final = (*WORKLOADS, "replicasets", "cronjobs", "jobs")
CONTAINERS: Final = ("namespaces", "customresourcedefinitions")
TIMEOUT_S: Final = 30.0
POLL_S: Final = 0.01
# How long controllers that have outlasted the test get to remove their finalizers.
FINALIZERS_S: Final = 5.0
# An object that keeps changing after this many writes is maintained by the cluster.
MAX_WRITES: Final = 3
# Objects that an error names.
MAX_NAMED: Final = 5


class Stored(NamedTuple):
    """An object, and its resource."""

    resource: Resource
    obj: Object

    @property
    def metadata(self) -> Object:
        found: Object = self.obj["metadata"]
        return found

    @property
    def address(self) -> tuple[Resource, str, str]:
        """The first arguments of the client's methods."""
        return self.resource, self.metadata.get("namespace", ""), self.metadata["name"]

    @property
    def is_gatekeeper(self) -> bool:
        """Whether the object can make the API server reject or delay requests for others."""
        if self.resource.plural == "apiservices":  # those without a Service follow definitions
            return bool((self.obj.get("spec") or {}).get("service"))
        return self.resource.group == "admissionregistration.k8s.io"

    def __str__(self) -> str:
        return "/".join(filter(None, (self.resource.plural, *self.address[1:])))


class Changes(NamedTuple):
    """What is left to undo, as keys of the objects ``before`` and ``now``."""

    before: Mapping[str, Stored]
    now: Mapping[str, Stored]
    # Takes an object's two versions, and returns the later one with the test's changes undone.
    restored: Callable[[Stored, Stored], Object]
    added: list[str]
    modified: list[str]
    # Those that are gone or terminating.
    deleted: list[str]
    # Added objects that must go without their dependents.
    orphaning: Collection[str] = ()


class Cleanup:
    """Undoes changes in rounds.

    Unless the test has had the cluster to itself (``is_exclusive``), no object is replaced, and
    the finalizers that protect other objects are never removed.
    """

    def __init__(self, client: RestClient, *, is_exclusive: bool) -> None:
        self._client = client
        self._is_exclusive = is_exclusive
        self._writes = collections.Counter[str]()
        self._errors: dict[str, str] = {}
        self._patient_until = asyncio.get_running_loop().time() + FINALIZERS_S
        # The API server's reasons for edits that can never be undone.
        self.rejections: list[str] = []

    async def remove(self, found: Changes, keys: Iterable[str]) -> None:
        """Delete some objects ahead of ``run``."""
        self._found = found
        await self._for_each(self._remove, keys)

    def expect_rollouts(self, keys: Iterable[str]) -> None:
        """Have ``run`` also wait for those of the objects that are workloads."""
        self._writes.update(dict.fromkeys(keys, 0))

    async def run(self, compare: Callable[[], Awaitable[Changes]]) -> None:
        """Undo changes until ``compare`` finds none; raises PodwireError."""
        left: list[str] = []
        try:
            async with asyncio.timeout(TIMEOUT_S):
                while True:
                    found = await compare()
                    modified = [key for key in found.modified if self._writes[key] < MAX_WRITES]
                    self._found = found._replace(modified=modified)
                    left = [*found.added, *modified, *found.deleted, *self._rolling_out()]
                    if not left:
                        return
                    await self._undo(self._found)
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            names = (f"{self._stored(key)}{self._errors.get(key, '')}" for key in left[:MAX_NAMED])
            raise PodwireError(
                f"the cleanup of the cluster did not finish within {TIMEOUT_S:.0f} s; "
                f"remaining: {', '.join(names) or 'reading its objects'}"
            ) from None

    def _rolling_out(self) -> list[str]:
        """The workloads that were ready before the test, were restored, and are not ready yet."""
        before, now = self._found.before, self._found.now
        return [
            key
            for key in self._writes
            if self._is_exclusive  # otherwise, the user's faults may keep them from it
            and before[key].resource.plural in WORKLOADS
            and is_ready(before[key].obj)
            and not (key in now and is_ready(now[key].obj))
        ]

    async def _undo(self, found: Changes) -> None:
        def select(keys: Iterable[str], plurals: Sequence[str]) -> set[str]:
            return {key for key in keys if self._stored(key).resource.plural in plurals}

        added = {*found.added}
        if gatekeepers := {key for key in added if found.now[key].is_gatekeeper}:
            await self._for_each(self._remove, gatekeepers)
            return
        # Workloads come last, so that their new pods get the original configuration.
        originals = {*found.modified, *found.deleted}
        first, last = select(originals, CONTAINERS), select(originals, OWNERS)
        for keys in (first, originals - first - last, last):
            await self._for_each(self._restore, keys)
        # The garbage collector would delete an original that is still owned by a new object.
        if any(map(self._has_new_owner, found.modified)):
            return
        first, last = select(added, OWNERS), select(added, CONTAINERS)
        for keys in (first, added - first - last, last):
            await self._for_each(self._remove, keys)

    def _stored(self, key: str) -> Stored:
        return self._found.now.get(key) or self._found.before[key]

    def _has_new_owner(self, key: str) -> bool:
        old, new = self._found.before[key], self._found.now[key]
        owners = new.metadata.get("ownerReferences")
        return bool(owners != self._found.restored(old, new)["metadata"].get("ownerReferences"))

    async def _for_each(self, work: Callable[[str], Awaitable[None]], keys: Iterable[str]) -> None:
        async def attempt(key: str) -> None:
            try:
                await work(key)
            except ApiError as error:  # the next round tries again
                self._errors[key] = f" ({error})"

        await asyncio.gather(*map(attempt, sorted(keys)))

    async def _remove(self, key: str) -> None:
        stored = self._found.now[key]
        if is_deleting(stored.obj):
            await self._finalize(stored)
            if stored.resource.plural != "pods":  # those may still have a grace period
                return
        await self._client.delete(
            *stored.address,
            grace_period_s=0,
            propagation_policy="Orphan" if key in self._found.orphaning else "Background",
            uid=uid_of(stored.obj),
        )

    async def _finalize(self, stored: Stored) -> None:
        """Remove the finalizers of a terminating object, whose controllers ended with the test."""
        is_patient = asyncio.get_running_loop().time() < self._patient_until
        if is_patient and not self._is_exclusive:
            return
        # A namespace or definition must wait for its contents.
        keeps_built_in = is_patient or stored.resource.plural in CONTAINERS
        keeps_built_in |= not self._is_exclusive
        names = stored.metadata.get("finalizers") or []
        if (kept := [n for n in names if keeps_built_in and _is_built_in(n)]) != names:
            patch = {"metadata": {"uid": uid_of(stored.obj), "finalizers": kept}}
            await self._client.patch(*stored.address, patch)
        elif stored.resource.plural == "namespaces":
            names = (stored.obj.get("spec") or {}).get("finalizers") or []
            if (kept := [name for name in names if name == "kubernetes"]) != names:
                current = await self._client.get(*stored.address)
                current["spec"] = {"finalizers": kept}
                await self._client.update(stored.resource, current, subresource="finalize")

    async def _restore(self, key: str) -> None:
        old, new = self._found.before[key], self._found.now.get(key)
        if new is None:
            await self._client.create(old.resource, _recreated(old))
        elif key in self._found.deleted or not await self._update(key, old, new):
            await self._remove(key)
            return
        self._writes[key] += 1

    async def _update(self, key: str, old: Stored, new: Stored) -> bool:
        """Undo a modification; False if the test replaced or froze the object, which must go."""
        current = new._replace(obj=await self._client.get(*new.address))
        try:
            await self._client.update(old.resource, self._found.restored(old, current))
        except ApiError as error:
            if error.status != 422:
                raise
            if not self._is_exclusive:
                self._writes[key] = MAX_WRITES
                self.rejections.append(f"cannot undo the changes to {new}: {error}")
            elif uid_of(new.obj) != uid_of(old.obj) or new.obj.get("immutable"):
                return False
            else:
                raise
        return True


def _recreated(old: Stored) -> Object:
    """Return the manifest of an object that was deleted; its owners may be gone as well."""
    fields = ("name", "namespace", "labels", "annotations", "finalizers")
    metadata = {name: old.metadata[name] for name in fields if name in old.metadata}
    return {name: old.obj[name] for name in old.obj if name != "status"} | {"metadata": metadata}


def _is_built_in(finalizer: str) -> bool:
    """Return whether a finalizer is one that the cluster's own controllers remove."""
    domain, slash, _ = finalizer.partition("/")
    if not slash and finalizer in ("kubernetes", "orphan", "foregroundDeletion"):
        return True
    return domain in ("kubernetes.io", "batch.kubernetes.io", "service.kubernetes.io") or (
        finalizer == "customresourcecleanup.apiextensions.k8s.io"
    )
