"""``podwire learn verify``: play a lesson in virtual time, as its author's test."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import logging
import random
from collections import deque
from typing import TYPE_CHECKING, Final

from podwire.apps.learn.exercise import CONVERGENCE_S, FAULT_IS_GONE, Exercise, describe, unmet
from podwire.apps.learn.lesson import Command, Lesson
from podwire.apps.learn.partial_solutions import (
    MAX_COMBINED_COMMANDS,
    PartialSolution,
    command_count,
    partial_solutions,
)
from podwire.apps.learn.tricks import RECREATE_PODS, TRICKS, try_tricks
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.sim.world import simulate
from podwire.testing.backends.virtual import Simulated

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable

# How long the fault must last by itself.
LESSON_MINUTES: Final = 10


def verify(lesson: Lesson, report: Callable[..., None]) -> None:
    """Report each property that the lesson has; raises PodwireError for the first it lacks."""
    # A simulation holds only one cluster.  Daemons' timers can make a solution work only early or
    # only late.
    simulate(lambda _: _solve_immediately(lesson, report), seed=0)
    simulate(lambda _: _solve_later(lesson, report), seed=0)
    for index in range(len(lesson.shortcuts)):
        simulate(functools.partial(_reject, lesson, index, report), seed=0)
    for part in (parts := partial_solutions(lesson)):
        simulate(functools.partial(_reject_part, lesson, part), seed=0)
    if parts:
        report("the checks fail if the solution lacks a required command")
    if (count := command_count(lesson)) > MAX_COMBINED_COMMANDS:
        advice = f"all subsets are tried with up to {MAX_COMBINED_COMMANDS}"
        report(f"solution: its {count} commands were left out only one at a time; {advice}", "note")


def verify_tricks(lesson: Lesson, report: Callable[..., None]) -> None:
    """Try the general tricks; one that solves the lesson is reported with the status "note"."""
    pending = deque(trick for trick in TRICKS if trick.name not in lesson.valid_tricks)

    async def use_one_cluster(_: object) -> None:
        async with _broken_cluster(lesson) as exercise:
            await try_tricks(exercise, pending, report)

    # Without a handler, Python would print warnings about the outages that the tricks cause.
    logging.getLogger().addHandler(handler := logging.NullHandler())
    try:
        while lesson.fault and pending:
            simulate(use_one_cluster, seed=0)
    finally:
        logging.getLogger().removeHandler(handler)


async def _solve_immediately(lesson: Lesson, report: Callable[..., None]) -> None:
    async with _broken_cluster(lesson) as exercise:
        report("the checks pass after the setup and fail after the fault")
        await _solve(lesson, exercise)
        report("the checks pass after the solution")
        try:
            await exercise.perform([Command("recreating the pods", RECREATE_PODS)])
            failed = describe(await exercise.check(CONVERGENCE_S))
        except PodwireError as error:
            failed = str(error)
        if not failed:
            return report("the checks still pass after the pods are recreated")
        message = f"solution: the checks fail after the pods are recreated ({failed})"
        if any(check.probe or check.backend for check in lesson.checks):
            raise PodwireError(f"{message}; keep no state in a running pod or for its address")
        return report(message, "note")  # lesson files stored before 0.3.0 stay valid


async def _solve_later(lesson: Lesson, report: Callable[[str], None]) -> None:
    async with _broken_cluster(lesson) as exercise:
        await asyncio.sleep(LESSON_MINUTES * 60)
        if not unmet(await exercise.check()):
            raise PodwireError(
                f"fault: the cluster repaired itself within {LESSON_MINUTES} minutes; choose a "
                "fault that no daemon undoes"
            )
        await _solve(lesson, exercise)
        report(f"the fault lasts {LESSON_MINUTES} minutes, and the solution also works then")


async def _solve(lesson: Lesson, exercise: Exercise) -> None:
    await exercise.perform(lesson.solution)
    results = await exercise.check()
    if any(each.check is FAULT_IS_GONE for each in results):
        raise PodwireError(
            "solution: 'podwire diagnose' still finds the fault; complete the solution, raise "
            "'settle' if it needs more time, or add 'faultRemains: REASON' if it is a workaround"
        )
    if unmet(results):
        raise PodwireError(
            f"solution: the checks still fail ({describe(results)}); correct the solution, or "
            "raise 'settle' if it needs more time"
        )


async def _reject(lesson: Lesson, index: int, report: Callable[[str], None], _: object) -> None:
    where = f"shortcuts[{index}]"
    async with _broken_cluster(lesson) as exercise:
        await exercise.perform(lesson.shortcuts[index])
        if not (failed := unmet(await exercise.check())):
            raise PodwireError(f"{where}: all checks pass; add a check that rejects this shortcut")
        report(f"{where} is rejected by {', '.join(each.check.command.where for each in failed)}")


async def _reject_part(lesson: Lesson, part: PartialSolution, _: object) -> None:
    async with _broken_cluster(lesson) as exercise:
        for step in part.steps:
            with contextlib.suppress(PodwireError):  # a learner continues after an error
                await exercise.perform([step])
        if not unmet(await exercise.check()):
            raise PodwireError(
                f"solution: all checks pass without {' and '.join(part.omitted)}; add a check that "
                "needs it, or make it a separate step with 'optional: REASON'"
            )


@contextlib.asynccontextmanager
async def _broken_cluster(lesson: Lesson) -> AsyncGenerator[Exercise]:
    machines = Simulated(load_spec(lesson.cluster))
    await machines.start()
    try:
        async with machines.client() as api:
            exercise = Exercise(lesson, machines, api, random.Random(0))
            await exercise.prepare()
            yield exercise
    finally:
        await machines.stop()
