"""Runs a lesson's steps and checks on a cluster, in real or virtual time."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final

import aiohttp

from podwire.apps.learn.lesson import Apply, Check, Command, FaultStep, FreshPod, Lesson, Step
from podwire.apps.learn.persistence import Persistence
from podwire.apps.learn.probes import Probes
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.text.printable import printable
from podwire.testing.objects import Objects

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from random import Random

    from podwire.cluster.faults.injector import Injector
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.backends.machines import Machines
    from podwire.testing.observed import Completed

STEP_TIMEOUT_S: Final = 120.0
CHECK_TIMEOUT_S: Final = 30.0
# How long the cluster may take to work after the setup, and to fail after the fault.
CONVERGENCE_S: Final = 120.0
PAUSE_S: Final = 0.5
DIAGNOSIS_PAUSE_S: Final = 3.0
# A result counts if this many rounds in a row have it: one round can catch a change halfway.
ROUNDS: Final = 2
MAX_DETAIL: Final = 200
# Lists the objects that no controller recreates.
_INVENTORY: Final = """kubectl get pods,svc,cm,netpol,deploy,ds,sts,ing -A --no-headers -o \\
custom-columns=:.kind,:.metadata.name,:.metadata.uid,:.metadata.ownerReferences | grep '<none>$'"""
_FAILURES: Final = (PodwireError, OSError, aiohttp.ClientError)
# A lesson's checks test symptoms, which half a repair can hide.  So every repair has this goal too.
FAULT_IS_GONE: Final = Check(
    "No part of the fault is left.", Command("diagnose", ""), 0, "", probe=None, backend=None
)


@dataclass(frozen=True)
class Result:
    """The outcome of one check."""

    check: Check
    # What was observed instead of the goal; empty if it is met.
    problem: str = ""
    # An event that may explain the problem, for the learner.
    notice: str = ""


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
    """A lesson on a running cluster; ``rng`` names the fresh pods."""

    def __init__(self, lesson: Lesson, machines: Machines, api: RestClient, rng: Random) -> None:
        self.lesson = lesson
        self._machines = machines
        self._rng = rng
        self._api = api
        self.persistence = Persistence(lesson, machines, api)
        # The objects and machines in which ``diagnose`` finds the fault; ``prepare`` sets them.
        # Any finding there counts, because a new one can hide the fault's.  A learner's problems
        # elsewhere, such as a crashing test pod, do not keep the lesson unsolved.
        self.fault_places: list[str] = []

    @property
    def machines(self) -> Machines:
        """The cluster's machines."""
        return self._machines

    async def injector(self) -> Injector:
        """Return the cluster's fault injector."""
        return await self._machines.injector(self._api)

    def with_checks(self, checks: tuple[Check, ...]) -> Exercise:
        """Return an exercise on the same cluster that has the checks of a walk-through's step."""
        return Exercise(replace(self.lesson, checks=checks), self._machines, self._api, self._rng)

    async def prepare(self, report: Callable[[str], None] = lambda _: None) -> None:
        """Build the working cluster, then break it; raises PodwireError if either fails."""
        report("Deploying the workloads")
        await self.perform(self.lesson.setup)
        if unmet(results := await self._until(CONVERGENCE_S, solved=True, rounds=1)):
            raise PodwireError(f"the checks must pass after the setup: {describe(results)}")
        report("Breaking the cluster")
        is_diagnosed = not self.lesson.fault_remains
        earlier = await self._faulty_places() if is_diagnosed else set[str]()
        await self.perform(self.lesson.fault)
        if not unmet(await self._until(CONVERGENCE_S, solved=False, rounds=1)):
            raise PodwireError("fault: all checks still pass; add a check that the fault breaks")
        if is_diagnosed:
            self.fault_places = sorted(await self._faulty_places() - earlier)

    async def check(self, settle_s: float = 0) -> list[Result]:
        """Run the checks; a repair has ``settle_s``, or else the lesson's time, to take effect."""
        loop, settle_s = asyncio.get_running_loop(), settle_s or self.lesson.settle_s
        deadline = loop.time() + settle_s
        results = await self._until(settle_s, solved=True, rounds=ROUNDS)
        while not unmet(results) and (problem := await self._rest_of_fault()):
            if loop.time() >= deadline:
                return [*results, Result(FAULT_IS_GONE, problem)]
            await asyncio.sleep(DIAGNOSIS_PAUSE_S)
        return results

    async def _rest_of_fault(self) -> str:
        """Return why the fault does not count as gone, without giving its cause away."""
        try:
            if self.fault_places and await self._faulty_places() & {*self.fault_places}:
                return "podwire diagnose still finds a problem in its place"
        except _FAILURES as error:
            return f"cannot be tested: {_last_line(str(error))}"
        return ""

    async def _faulty_places(self) -> set[str]:
        """Return the subject of each problem that ``diagnose`` finds."""
        # A playground or a walk-through starts sooner without it.
        from podwire.diagnosis.lasting_findings import settled_findings

        machines = self._machines
        findings, _ = await settled_findings(self._api, machines.status, machines.transport)
        return {" ".join(each.subject) for each in findings if not each.is_note}

    async def review(self, given: dict[str, str]) -> tuple[list[Result], str]:
        """Run the checks; if one fails, also name the ``given`` objects that are gone."""
        results = await self.check()
        now = await self.inventory() if unmet(results) else {}
        if unmet(results) and (notice := await self.persistence.reboot_notice()):
            results = [replace(each, notice=notice) if each.problem else each for each in results]
        return results, ", ".join(name for uid, name in given.items() if now and uid not in now)

    async def inventory(self) -> dict[str, str]:
        """Return each object's kind and name by its UID; nothing if the request fails."""
        with contextlib.suppress(*_FAILURES):
            done = await asyncio.wait_for(self._run(Command("", _INVENTORY)), CHECK_TIMEOUT_S)
            rows = map(str.split, done.stdout.splitlines())
            return {uid: f"{kind} {name}" for kind, name, uid, *_ in rows}
        return {}

    async def perform(self, steps: Sequence[Step]) -> None:
        """Run steps in order; raises PodwireError with the place of the first that fails."""
        for step in steps:
            try:
                async with asyncio.timeout(STEP_TIMEOUT_S), self.persistence.saving(step):
                    await self._perform(step)
            except TimeoutError:
                raise PodwireError(f"{step.where}: not done after {STEP_TIMEOUT_S:g} s") from None
            except _FAILURES as error:
                raise PodwireError(f"{step.where}: {error}") from None

    async def _perform(self, step: Step) -> None:
        if isinstance(step, Apply):
            await Objects(self._api).apply(step.objects, "default")
        elif isinstance(step, FaultStep):
            await self._change_faults(step)
        elif (done := await self._run(step)).exit_code:
            detail = _last_line((done.stderr or done.stdout).replace("\n", " ")) or "no output"
            raise PodwireError(f"exit code {done.exit_code}: {detail}")

    async def _change_faults(self, step: FaultStep) -> None:
        injector, entry = await self.injector(), step.entry
        if entry:
            planned: Any = await injector.plan(entry.kind, *entry.places, **entry.options)
            if entry.kind.lasts:
                await injector.add(planned, replace=True)
            else:
                silent = entry.options.get("silent", False)
                await injector.act(entry.kind, planned[0], silent=silent)
        elif faults := injector.select(*step.arguments) if step.arguments else injector.faults():
            await injector.heal(faults)
        else:
            raise PodwireError("no such fault is active")

    async def _until(self, timeout_s: float, *, solved: bool, rounds: int) -> list[Result]:
        """Repeat the checks until ``rounds`` in a row have that outcome, or time runs out."""
        loop = asyncio.get_running_loop()
        deadline, streak, tested = loop.time() + timeout_s, 0, 0
        async with contextlib.aclosing(Probes(self._api, self._rng)) as probes:
            while True:
                began_at = loop.time()
                results = await self._round(probes)
                await self._report_period(loop.time() - began_at)
                streak = streak + 1 if solved != bool(unmet(results)) else 0
                # A check's first failure is not final: the network may not know its pods yet.
                is_late = loop.time() >= deadline and len(results) <= tested
                if streak == rounds or (not streak and is_late):
                    return results
                tested = max(tested, len(results))
                await asyncio.sleep(PAUSE_S)

    async def _report_period(self, duration_s: float) -> None:
        """Keep diagnosis from taking the lost packets of checks for the outages of clients."""
        for name in self._machines.nodes:
            with contextlib.suppress(*_FAILURES):
                await self._machines.check_working(name)
                async with self._machines.connect(name) as node:
                    # Diagnosis applies the periods of one node to all.
                    return await node.probe_period(duration_s)
        return None

    async def _round(self, probes: Probes) -> list[Result]:
        """Return the results in the order of the goals, without those that were not tested.

        The checks with fresh pods run only if all others pass: a broken cluster may not start any.
        """
        checks, run = self.lesson.checks, self._result
        last = [each for each in checks if each.probe or isinstance(each.backend, FreshPod)]
        results = await asyncio.gather(*(run(each, probes) for each in checks if each not in last))
        if not unmet(results):
            results += await asyncio.gather(*(run(each, probes) for each in last))
        # Until a machine has run its boot script, its fault is missing.
        if not unmet(results) and (booting := await self.persistence.booting()):
            problem = f"cannot be tested: {booting[0]} is still booting"
            return [Result(each, problem) for each in checks]
        return sorted(results, key=lambda result: checks.index(result.check))

    async def _result(self, check: Check, probes: Probes) -> Result:
        try:
            async with asyncio.timeout(CHECK_TIMEOUT_S):
                return Result(check, await self._attempt(check, probes))
        except TimeoutError:
            return Result(check, f"no result after {CHECK_TIMEOUT_S:g} s")
        except _FAILURES as error:
            # Deleting a client that must be blocked does not meet the goal.
            return Result(check, f"cannot be tested: {_last_line(str(error))}")

    async def _attempt(self, check: Check, probes: Probes) -> str:
        """Run a check's command, and return what is wrong with its outcome."""
        command = check.command
        if check.probe:
            await self._machines.check_working(check.probe.node)
            namespace, name, _ = await probes.ready(check.probe)
            command = replace(command, pod=name, namespace=namespace)
        if not check.backend:
            return _problem(check, await self._run(command))
        (namespace, name, address), token = await probes.ready(check.backend), probes.word()
        script = f"TOKEN={token} BACKEND={address} SERVICE={name}.{namespace}\n{command.script}"
        if problem := _problem(check, await self._run(replace(command, script=script))):
            return problem
        has_arrived = token in await self._machines.logs(self._api, namespace, name, "", False)
        pod = f"the pod {name}" if isinstance(check.backend, tuple) else "the new pod"
        if check.exit_code:
            return f"the request reached {pod}" if has_arrived else ""
        return "" if has_arrived else f"the response did not come from {pod}"

    async def _run(self, command: Command) -> Completed:
        machines, api, argv = self._machines, self._api, ("sh", "-ec", command.script)
        if command.pod:
            return await machines.run_in_pod(api, command.namespace, command.pod, argv, "", "")
        return await machines.run_on_node(command.node or machines.nodes[0], argv)
