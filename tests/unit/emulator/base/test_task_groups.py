"""A callback can start a task at any moment of its task group's life."""

import asyncio

import pytest

from podwire.emulator.base.task_groups import start_if_open


async def test_work_runs_until_the_group_shuts_down_and_is_then_discarded() -> None:
    ran, tasks = [], []

    async def work(name: str) -> None:
        ran.append(name)

    async def fail() -> None:
        async with asyncio.TaskGroup() as group:
            await start_if_open(group, work("early"), name="early")
            waiting = group.create_task(asyncio.Event().wait())
            waiting.add_done_callback(
                lambda _: tasks.append(start_if_open(group, work("late"), name="late"))
            )
            raise KeyError

    with pytest.raises(ExceptionGroup):
        await fail()
    assert (ran, tasks) == (["early"], [None])
