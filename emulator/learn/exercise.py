"""Runs a lesson's steps and checks on a cluster, in real or virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

import aiohttp

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.learn.lesson import Apply
from podwire.emulator.testing.objects import Objects, read_manifest

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Sequence

    from podwire.emulator.learn.lesson import Check, Command, Lesson, Step
    from podwire.emulator.testing.backends.machines import Machines
    from podwire.emulator.testing.observed import Completed

STEP_TIMEOUT_S: Final = 120.0
CHECK_TIMEOUT_S: Final = 30.0
# How long the cluster may take to work after the setup, and to fail after the fault.
CONVERGENCE_S: Final = 120.0
PAUSE_S: Final = 0.5
# A result counts if this many rounds in a row have it: one round can catch a change halfway.
ROUNDS: Final = 2
MAX_DETAIL: Final = 200
_FAILURES: Final = (PodwireError, OSError, aiohttp.ClientError)


@dataclass(frozen=True)
class Result:
    """The outcome of one check."""

    check: Check
    # What was observed instead of the goal; empty if it is met.
    problem: str = ""


def unmet(results: Sequence[Result]) -> list[Result]:
    """The results of the checks that failed."""
    return [result for result in results if result.problem]


def describe(results: Sequence[Result]) -> str:
    """The failed checks in one line, for the author of a lesson."""
    return "; ".join(f"{each.check.command.where}: {each.problem}" for each in unmet(results))


def _last_line(text: str) -> str:
    return printable(text.strip().rpartition("\n")[2][:MAX_DETAIL], keep="\t")


def _problem(check: Check, done: Completed) -> str:
    if done.exit_code == check.exit_code:
        if check.output in done.stdout:
            return ""
        if last := _last_line(done.stdout):
            return f"unexpected output: {last}"
        return f"no output, but {check.output!r} is expected"
    if done.exit_code == 0:
        return "the attempt succeeded, but it must fail"
    return _last_line(done.stderr) or f"the test failed with exit code {done.exit_code}"


class Exercise:
    """A lesson on a running cluster."""

    def __init__(self, lesson: Lesson, machines: Machines, objects: Objects) -> None:
        self._lesson = lesson
        self._machines = machines
        self._objects = objects

    async def prepare(self) -> None:
        """Build the working cluster, then break it; raises PodwireError if either fails."""
        await self.perform(self._lesson.setup)
        if unmet(results := await self._until(CONVERGENCE_S, solved=True, rounds=1)):
            raise PodwireError(f"the checks must pass after the setup: {describe(results)}")
        await self.perform(self._lesson.fault)
        if not unmet(await self._until(CONVERGENCE_S, solved=False, rounds=1)):
            raise PodwireError("fault: all checks still pass; add a check that the fault breaks")

    async def check(self) -> list[Result]:
        """Run the checks, and give a repair the lesson's time to take effect."""
        return await self._until(self._lesson.settle_s, solved=True, rounds=ROUNDS)

    async def perform(self, steps: Sequence[Step]) -> None:
        """Run steps in order; raises PodwireError with the place of the first that fails."""
        for step in steps:
            try:
                async with asyncio.timeout(STEP_TIMEOUT_S):
                    await self._perform(step)
            except TimeoutError:
                raise PodwireError(f"{step.where}: not done after {STEP_TIMEOUT_S:g} s") from None
            except _FAILURES as error:
                raise PodwireError(f"{step.where}: {error}") from None

    async def _perform(self, step: Step) -> None:
        if isinstance(step, Apply):
            await self._objects.apply(read_manifest(step.objects), "default")
        elif (done := await self._run(step)).exit_code:
            detail = _last_line((done.stderr or done.stdout).replace("\n", " ")) or "no output"
            raise PodwireError(f"exit code {done.exit_code}: {detail}")

    async def _until(self, timeout_s: float, *, solved: bool, rounds: int) -> list[Result]:
        """Repeat the checks until ``rounds`` in a row have that outcome, or time runs out."""
        loop = asyncio.get_running_loop()
        deadline, streak = loop.time() + timeout_s, 0
        while True:
            results = await asyncio.gather(*map(self._result, self._lesson.checks))
            streak = streak + 1 if solved != bool(unmet(results)) else 0
            if streak == rounds or (not streak and loop.time() >= deadline):
                return results
            await asyncio.sleep(PAUSE_S)

    async def _result(self, check: Check) -> Result:
        try:
            async with asyncio.timeout(CHECK_TIMEOUT_S):
                return Result(check, _problem(check, await self._run(check.command)))
        except TimeoutError:
            return Result(check, f"no result after {CHECK_TIMEOUT_S:g} s")
        except _FAILURES as error:
            # Deleting a client that must be blocked does not meet the goal.
            return Result(check, f"cannot be tested: {_last_line(str(error))}")

    async def _run(self, command: Command) -> Completed:
        machines, argv = self._machines, ("sh", "-ec", command.script)
        if command.pod:
            api = self._objects.client
            return await machines.run_in_pod(api, command.namespace, command.pod, argv, "", "")
        return await machines.run_on_node(command.node or machines.nodes[0], argv)


@contextlib.asynccontextmanager
async def exercise_on(lesson: Lesson, machines: Machines) -> AsyncGenerator[Exercise]:
    """Connect to running machines."""
    client = machines.client()
    try:
        yield Exercise(lesson, machines, Objects(client))
    finally:
        await client.close()
