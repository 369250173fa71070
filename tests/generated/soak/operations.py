"""Performs the steps of a sequence on a cluster."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections import defaultdict
from typing import TYPE_CHECKING, Any, Final

from podwire import ApiError, PodwireError, UsageError
from podwire.emulator.kube.client.resource import NODES, PODS
from podwire.testing.schedule import inject, read_timetable
from podwire.testing.search.core.steps import SECOND, entry_line
from tests.generated.soak.sequences import OPERATIONS
from tests.support.builders import pod

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire import Cluster
    from podwire.testing.search.core.steps import Step
    from tests.generated.soak.state import StateReader

# Like a user, the soak repeats a request that another fault prevents.
RETRY_S: Final = 3
ATTEMPTS: Final = 100


def idle_pod(name: str, node: str, app: str) -> dict[str, Any]:
    """Return a pod that only holds an address."""
    return pod(
        name,
        node,
        app=app,
        image="busybox",
        command=["sleep", "999999"],
        terminationGracePeriodSeconds=1,
        automountServiceAccountToken=False,
    )


async def persistently(
    request: Callable[..., Awaitable[object]], *args: Any, **options: Any
) -> None:
    """Repeat a request until it has had its effect; an invalid one raises UsageError."""
    for attempts_left in reversed(range(ATTEMPTS)):
        try:
            await request(*args, **options)
            return
        except PodwireError as error:
            if isinstance(error, ApiError) and (error.is_not_found or error.is_already_exists):
                return
            if isinstance(error, UsageError) or not attempts_left:
                raise
        await asyncio.sleep(RETRY_S)


class Operations:
    """``errors`` has the steps that Podwire rejected or could not complete, with its messages."""

    def __init__(self, cluster: Cluster, reader: StateReader) -> None:
        self.errors: list[str] = []
        self._cluster = cluster
        self._reader = reader
        self._api = reader.api
        self._pod_numbers = itertools.count()
        # A node joins again only after its removal, which other faults can delay.
        self._membership: dict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def perform(self, step: Step) -> None:
        """Wait for the start of a step, and return when it has ended."""
        await asyncio.sleep(step.at_us / SECOND)
        seconds = step.for_us / SECOND
        try:
            if step.fault in OPERATIONS:
                duration = {"seconds": seconds} if step.kind.lasts else {}
                await getattr(self, step.fault)(*step.places, **duration, **dict(step.options))
            else:
                [entry] = read_timetable([step.entry()])
                await inject(self._cluster, entry, lambda: asyncio.sleep(seconds))
        except PodwireError as error:
            self.errors.append(f"{entry_line(step.entry())}: {error}")

    async def flap(self, near: str, far: str, *, seconds: float, period_s: float) -> None:
        """Cut a link for the first half of each period."""
        for _ in range(round(seconds / period_s)):
            async with self._cluster.cut(near, far, may_miss=True):
                await asyncio.sleep(period_s / 2)
            await asyncio.sleep(period_s / 2)

    async def outage(self, node: str, *, seconds: float, how: str, deletes_node: bool) -> None:
        """Take a node away, and end its flannel lease as etcd would after 24 hours."""
        async with getattr(self._cluster, how)(node, may_miss=True):
            await persistently(self._reader.expire_leases, node)
            if deletes_node:
                await persistently(self._api.delete, NODES, "", node)
            await asyncio.sleep(seconds)

    async def comeback(
        self, node: str, *, seconds: float, side: str, rest: str, away_s: float, pods: int
    ) -> None:
        """Let a deleted node return during a partition, while both sides need many addresses.

        ``side`` and ``rest`` are the nodes on its side and on the other one.  It is ``away_s``
        without power, so the rest may have reused its addresses, and it cannot learn of that.
        """

        async def fill_each(nodes: str) -> None:
            for each in nodes.split(","):
                await self.fill(each, seconds=0, pods=pods, end="keep")

        async with self._cluster.cut(side, rest, may_miss=True):
            await fill_each(rest)
            await self.outage(node, seconds=away_s, how="poweroff", deletes_node=True)
            await fill_each(side)
            await asyncio.sleep(seconds - away_s)

    async def join(self, node: str) -> None:
        """Add a node; it need not become ready while the faults last."""
        async with self._membership[node]:
            pass
        await self._cluster.add_node(node)

    async def remove(self, node: str, *, force: bool) -> None:
        """Remove a node, by force if the first attempt fails."""
        async with self._membership[node]:
            with contextlib.suppress(PodwireError):
                await self._cluster.remove_node(node, force=force)
                return
            await persistently(self._cluster.remove_node, node, force=True)

    async def fill(self, node: str, *, seconds: float, pods: int, end: str) -> None:
        """Create pods on a node; in the ``end``, "delete" them, also by "force", or "keep" them."""
        names = [f"fill-{next(self._pod_numbers)}" for _ in range(pods)]
        for name in names:
            await self.create_pod(name, node, "fill")
        if end != "keep":
            await asyncio.sleep(seconds)
            for name in names:
                await self.delete_pod(name, grace_period_s=0 if end == "force" else None)

    async def create_pod(self, name: str, node: str, app: str, **spec: Any) -> None:
        manifest = idle_pod(name, node, app)
        manifest["spec"] |= spec
        manifest["metadata"]["namespace"] = "default"
        await persistently(self._api.create, PODS, manifest)

    async def delete_pod(self, name: str, grace_period_s: int | None = None) -> None:
        await persistently(self._api.delete, PODS, "default", name, grace_period_s=grace_period_s)
