"""The processes of a lesson's cluster, which outlive each ``podwire learn`` command."""

from __future__ import annotations

import asyncio
import contextlib
import random
import tempfile
from typing import TYPE_CHECKING

from podwire.apps.learn.attempt import Attempt, Review
from podwire.apps.learn.exercise import Exercise
from podwire.apps.learn.progress import Progress
from podwire.cluster.client.status import fetch_status
from podwire.cluster.state.contents import own_entries
from podwire.cluster.state.home import cluster_directory
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.real_time import require_real_time
from podwire.testing.backends.processes import Processes
from podwire.testing.backends.subcommands import run_podwire_now

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.apps.learn.lesson import Lesson


class _Running(Processes):
    """The machines of a cluster that another process started."""

    async def start(self) -> None:
        self._initial = await fetch_status(self._name)


def check_vacant(cluster: str) -> None:
    """Raise UsageError if a cluster of that name exists, or if this host cannot run one."""
    require_real_time()
    if own_entries(cluster_directory(cluster)):
        raise UsageError(
            f"cluster {cluster!r} exists and does not belong to a lesson; choose another name "
            "with --name"
        )


def start(cluster: str, lesson: Lesson, name: str, source: str) -> None:
    """Start a cluster under a vacant name and break it; a failure or an interrupt removes it."""
    with tempfile.NamedTemporaryFile("w", prefix="podwire-lesson-", suffix=".yaml") as file:
        file.write(lesson.cluster)
        file.flush()
        try:
            run_podwire_now("up", f"--name={cluster}", "--detach", "--only-new", file.name)
        except KeyboardInterrupt, SystemExit:
            remove(cluster)  # an interrupted "up" keeps it, but it is no lesson yet
            raise
    try:
        Progress(name, source).save(cluster)
        objects, places = asyncio.run(_prepare(cluster, lesson, name))
        Progress(name, source, is_prepared=True, objects=objects, places=places).save(cluster)
    except BaseException:
        remove(cluster)
        raise


def remove(cluster: str) -> None:
    """Stop a lesson's cluster and remove its files."""
    run_podwire_now("down", f"--name={cluster}")


async def check(cluster: str, lesson: Lesson, current: Progress) -> Review:
    """Run ``Attempt.review``, and save the progress."""
    async with _exercise(cluster, lesson) as exercise:
        exercise.fault_places = current.places
        attempt = Attempt(exercise, current.objects, current.step)
        review = await attempt.review()
    if attempt.step != current.step:
        current.step, current.objects, current.hints_shown = attempt.step, attempt.given, 0
    current.is_solved = review.has_passed and current.step == len(lesson.steps)
    current.save(cluster)
    return review


async def _prepare(cluster: str, lesson: Lesson, name: str) -> tuple[dict[str, str], list[str]]:
    """Break the cluster; return the given objects, and the places of the fault."""
    async with _exercise(cluster, lesson) as exercise:
        attempt = Attempt(exercise)
        try:
            await attempt.prepare()
        except PodwireError as error:
            raise PodwireError(f"{name}: {error}") from None
        return attempt.given, exercise.fault_places


@contextlib.asynccontextmanager
async def _exercise(cluster: str, lesson: Lesson) -> AsyncGenerator[Exercise]:
    machines = _Running(cluster, ())
    await machines.start()
    async with machines.client() as api:
        yield Exercise(lesson, machines, api, random.SystemRandom())
