"""Large requests yield to other requests; measured in objects, not in time."""

from __future__ import annotations

import asyncio
import itertools
import json
import threading
from typing import TYPE_CHECKING, Any

import pytest

from podwire.agents.apiserver.protocol.forms import Form
from podwire.agents.apiserver.protocol.negotiate import JSON, Accepted
from podwire.agents.apiserver.storage.entries import Entry
from podwire.agents.apiserver.storage.selection import PART_BYTES, PART_OBJECTS, in_parts, select
from podwire.agents.apiserver.storage.worker_pool import SMALL_BYTES, WorkerPool
from podwire.emulator.base.stalls import Measured, StepClock
from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND as POD

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable


def entries(count: int, text: str = "") -> list[Entry]:
    made = []
    for number in range(count):
        pod = {"metadata": {"name": f"p{number}", "annotations": {"a": text}}, "spec": {}}
        made.append(Entry(f"default/p{number}", json.dumps(pod).encode(), 7))
    return made


async def most_between_turns(work: Awaitable[Any], done: Callable[[], int]) -> int:
    """How much ``done`` grows at most between two turns of another task."""
    seen = [0]

    async def other() -> None:
        while True:
            seen.append(done())
            await asyncio.sleep(0)

    task = asyncio.create_task(other(), name="other")
    await asyncio.sleep(0)
    await work
    seen.append(done())
    task.cancel()
    return max(after - before for before, after in itertools.pairwise(seen))


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["", "Table", "PartialObjectMetadataList"])
async def test_a_list_of_thousands_of_pods_is_encoded_in_parts(kind: str) -> None:
    pods = entries(2000)
    accepted = Accepted(JSON, kind, "meta.k8s.io" if kind else "", "v1" if kind else "")
    form = Form(POD, accepted, lambda: 1.7e9)
    bodies: list[bytes] = []

    async def encode() -> None:
        bodies.append(await form.many(pods, {"resourceVersion": "7"}))

    decoded = lambda: sum(pod._obj is not None for pod in pods)  # noqa: E731
    assert await most_between_turns(encode(), decoded) == PART_OBJECTS
    answer = json.loads(bodies[0])
    assert answer["metadata"] == {"resourceVersion": "7"}
    assert len(answer["rows" if kind == "Table" else "items"]) == 2000


async def test_selectors_look_at_a_part_of_the_objects_at_a_time() -> None:
    seen: list[Entry] = []

    def matches(entry: Entry) -> bool:
        seen.append(entry)
        return entry.key.endswith("0")

    found: list[Entry] = []

    async def choose() -> None:
        found.extend(await select(entries(1000), matches))

    assert await most_between_turns(choose(), lambda: len(seen)) == PART_OBJECTS
    assert len(found) == 100


async def test_chunks_of_large_objects_have_fewer_items() -> None:
    sizes = [len(part) async for part in in_parts(entries(10, "x" * (PART_BYTES // 2)))]
    assert sizes == [2] * 5
    assert [part async for part in in_parts([])] == []


async def test_a_large_object_is_handled_in_a_thread_and_a_small_one_is_not() -> None:
    workers = WorkerPool()
    try:
        assert await workers.run_if_large(SMALL_BYTES, threading.get_ident) == threading.get_ident()
        assert (
            await workers.run_if_large(SMALL_BYTES + 1, threading.get_ident)
            != threading.get_ident()
        )
        with pytest.raises(ZeroDivisionError):
            await workers.run_if_large(SMALL_BYTES + 1, lambda: 1 // 0)
    finally:
        workers.close()


async def test_the_longest_stall_of_a_coroutine_is_measured() -> None:
    now = 0.0

    def work(seconds: float) -> None:
        nonlocal now
        now += seconds

    async def steps() -> str:
        work(1)
        await asyncio.sleep(0)
        work(3)
        try:
            async with asyncio.timeout(0):
                await asyncio.sleep(60)
        except TimeoutError:
            work(2)
        return "done"

    measured = Measured(steps(), StepClock(lambda: now, lambda: now))
    assert await measured == "done"
    assert measured.longest_s == 3


async def test_time_spent_descheduled_does_not_count_as_an_event_loop_stall() -> None:
    now = used = 0.0

    async def step() -> None:
        nonlocal now, used
        now += 3
        used += 1

    measured = Measured(step(), StepClock(lambda: now, lambda: used))
    await measured
    assert measured.longest_s == 1
