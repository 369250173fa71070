"""``podwire learn verify`` for a walk-through: follow its steps in virtual time."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from podwire.apps.learn.exercise import MAX_DETAIL, STEP_TIMEOUT_S, Exercise, describe, unmet
from podwire.apps.learn.prose.commands import ShownCommand, commands_in, split
from podwire.apps.learn.text import DEFAULT_CLUSTER
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.net.sim.world import simulate
from podwire.testing.backends.virtual import Simulated
from podwire.testing.observed import Completed

if TYPE_CHECKING:
    from contextlib import AbstractAsyncContextManager

    from podwire.apps.learn.lesson import GuidedStep, Lesson

# Runs one command in the learner's shell, which keeps its variables and files.
Shell = Callable[[str], Awaitable[Completed]]


def verify_walkthrough(
    lesson: Lesson,
    report: Callable[[str], None],
    open_shell: Callable[[Simulated], AbstractAsyncContextManager[Shell]],
) -> None:
    """Report each step that works; raises PodwireError for the first that does not."""

    async def follow(_: object) -> None:
        machines = Simulated(load_spec(lesson.cluster, name=DEFAULT_CLUSTER))
        await machines.start()
        try:
            async with machines.client() as api:
                exercise = Exercise(lesson, machines, api, random.Random(0))
                await exercise.perform(lesson.setup)
                async with open_shell(machines) as shell:
                    await _run_commands(shell, commands_in(lesson.scenario), "scenario")
                    await _run_commands(shell, commands_in(lesson.concept), "concept")
                    for step in lesson.steps:
                        report(f"{step.where}: {await _verify_step(step, exercise, shell)}")
                    await _run_commands(shell, commands_in(lesson.explanation), "explanation")
        finally:
            await machines.stop()

    simulate(follow, seed=0)


async def _verify_step(step: GuidedStep, exercise: Exercise, shell: Shell) -> str:
    exercise = exercise.with_checks(step.checks)
    if step.checks and not unmet(await exercise.check()):
        raise PodwireError(
            f"{step.where}: all checks pass before the step; check what the step changes, or "
            "remove the checks of a step that only observes"
        )
    solution = [ShownCommand(each) for each in split(step.solution)]
    count = await _run_commands(shell, commands_in(step.text), f"{step.where}.text")
    count += await _run_commands(shell, solution, f"{step.where}.solution")
    commands = "1 command works" if count == 1 else f"{count} commands work"
    if not step.checks:
        return f"{commands}, and there are no checks"
    if unmet(results := await exercise.check()):
        raise PodwireError(
            f"{step.where}: the checks still fail after the step ({describe(results)}); correct "
            "its commands, add a solution for what the text leaves to the learner, or raise "
            "'settle' if it needs more time"
        )
    return f"{commands}, and the checks fail before the step and pass after it"


async def _run_commands(shell: Shell, shown: list[ShownCommand], where: str) -> int:
    """Run the commands that need no learner, and return their number."""
    commands = [each for each in shown if not each.is_interactive]
    for command in commands:
        if problem := await _problem(shell, command):
            first_line = command.text.partition("\n")[0]
            raise PodwireError(f"{where}: {first_line!r} {problem}")
    return len(commands)


async def _problem(shell: Shell, command: ShownCommand) -> str:
    if not command.is_complete:
        return "has no end; close its quote, bracket or heredoc"
    try:
        async with asyncio.timeout(STEP_TIMEOUT_S):
            done = await shell(command.text)
    except TimeoutError:
        return (
            f"is not done after {STEP_TIMEOUT_S:g} s; if it waits for the learner, start its "
            "block with ```sh interactive"
        )
    if command.must_fail:
        return "" if done.exit_code else "succeeded, but its block starts with ```sh fails"
    if not done.exit_code:
        return ""
    detail = printable(" ".join(done.stdout.split())[-MAX_DETAIL:]) or "no output"
    return (
        f"exited with {done.exit_code} ({detail}); correct it, or start its block with ```sh "
        "fails if that is intended, or with ```sh interactive if it needs the learner"
    )
