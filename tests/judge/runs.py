"""One run: draws the changes of a seed, makes them, and scores both tools."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
from random import Random
from typing import TYPE_CHECKING, Any, Final, NamedTuple, TypeVar

from podwire.emulator.testing.simulation.simulation import Simulation
from tests.judge.forks import Checkpoint, CopyError
from tests.judge.plans import FAMILIES
from tests.judge.repairs import first_command, follow
from tests.judge.results import NO_COMMAND, REPAIRED, Result
from tests.judge.scene import Scene

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Sequence

    from tests.judge.changes.change import Change
    from tests.judge.clients import Flow
    from tests.judge.plans import Plan
    from tests.judge.repairs import Repair
    from tests.judge.results import Score
    from tests.judge.scene import Answer
    from tests.judge.shapes import Shape

T = TypeVar("T")

# Daemons have restored what they can by then, and a silent node is NotReady.
SETTLE_S: Final = 70
# Felix takes longer.
CALICO_SETTLE_S: Final = 100
# Readiness probes have noticed a change of an object by then.
READINESS_S: Final = 35
# BGP's hold time has passed by then.
LATE_S: Final = 200
# Multiplies the attempts of a flow where a miss would be unfair.
THOROUGH: Final = 6
_MAX_GROUPS: Final = 4
# A seed draws again if a daemon undoes its change.
_MAX_TRIES: Final = 2
_MAX_DRAWS: Final = 100
_TRACED_FLOWS: Final = 2


class Observation(NamedTuple):
    """What clients and tools report after the changes; ``traces`` has None for a delivery."""

    changes: list[Change]
    failing: list[Flow]
    admitted: list[Flow]
    traces: dict[Flow, Answer | None]
    findings: list[Answer]
    is_stable: bool = True


class Judge:
    """Starts a cluster in this process, and runs seeds in copies of it."""

    def __init__(self, shape: Shape) -> None:
        self._simulation = Simulation(0)
        self.scene = Scene(shape)
        self._simulation.run(self.scene.start())
        self._healthy = Checkpoint()

    def _in_copy(self, origin: Checkpoint, main: Callable[[], Coroutine[Any, Any, T]]) -> T:
        return origin.call(lambda: self._simulation.run(main()))

    def run(self, plan: Plan) -> Result:
        rng = Random(f"changes {plan.seed}")
        for _ in range(_MAX_TRIES):
            result = Result(plan.seed, plan.shape.name, plan.families)
            try:
                chosen = [self._choose(rng, plan, family, result) for family in plan.families]
                result = self.score([change for change, _ in chosen], result)
            except CopyError as error:
                result.error = str(error)
            has_healed = result.state == "harmless" and any(breaks for _, breaks in chosen)
            if result.failures or not has_healed:
                break
        return result

    def _draw(self, rng: Random, family: str) -> Change:
        for _ in range(_MAX_DRAWS):
            with contextlib.suppress(IndexError):
                return FAMILIES[family].draw(rng, self.scene.survey)
        raise AssertionError(f"{family} has no change for {self.scene.shape.name}")

    def _choose(self, rng: Random, plan: Plan, family: str, result: Result) -> tuple[Change, bool]:
        """Return a change that the cluster accepts, and whether it breaks a client at first."""
        scene = self.scene

        async def screen(group: list[Change]) -> tuple[list[Change], bool]:
            if not (made := await scene.make(group)) or not plan.is_screened:
                return made, False
            await scene.wait(max(each.delay_s for each in made))
            return made, bool(await scene.clients.failing(scene.wanted, 0))

        def attempt(group: list[Change]) -> tuple[list[Change], bool]:
            result.commands = [command for each in group for command in each.commands]
            return self._in_copy(self._healthy, functools.partial(screen, group))

        harmless: list[Change] = []
        size, groups = (FAMILIES[family].group, _MAX_GROUPS) if plan.is_screened else (1, 1)
        for _ in range(_MAX_DRAWS):
            made, breaks = attempt([self._draw(rng, family) for _ in range(size)])
            while breaks and len(made) > 1:
                first, second = made[: len(made) // 2], made[len(made) // 2 :]
                made = first if attempt(first)[1] else second
                breaks = made is first or len(made) > 1 or attempt(made)[1]
            if breaks:
                return made[0], True
            harmless += made[:1]
            if len(harmless) == groups:
                break
        return harmless[0], False

    def score(self, changes: Sequence[Change], result: Result) -> Result:
        """Make changes in a copy of the cluster, and return the completed result."""
        result.labels = [each.label for each in changes]
        result.commands = [command for each in changes for command in each.commands]
        result, suspects = self._healthy.call(lambda: self._score(changes, result))
        # A repair can uncover what the other change does.
        excused: set[Flow] = set()
        faults = [each for change in changes for each in (change, *change.parts)]
        if len(faults) > 1 and any(suspects.values()):
            for change in faults:
                excused |= self._in_copy(self._healthy, functools.partial(self._effects, change))
        for tool, flows in suspects.items():
            result.scores[tool].harm += [
                f"{flow} {'fails' if flow in self.scene.wanted else 'connects'} afterwards"
                for flow in flows
                if flow not in excused
            ]
        return result

    async def _effects(self, change: Change) -> set[Flow]:
        scene = self.scene
        await scene.make([change])
        await scene.wait(CALICO_SETTLE_S)
        failing = await scene.clients.failing(scene.wanted, THOROUGH)
        return {*failing, *await scene.clients.connecting(scene.forbidden)}

    def _score(
        self, changes: Sequence[Change], result: Result
    ) -> tuple[Result, dict[str, list[Flow]]]:
        scene = self.scene
        self._simulation.reseed(result.seed)
        seen = self._simulation.run(_observe(scene, changes, Random(f"flows {result.seed}")))
        result.failing = {str(each): scene.clients.errors[each] for each in seen.failing}
        for flow, answer in seen.traces.items():
            result.trace.log.append(f"{scene.describe(flow)}: {answer or 'delivered'}")
        result.diagnose.log += [*map(str, seen.findings)] or ["no findings"]
        score_reports(seen, result)
        for tool, score in result.scores.items():
            score.cpu_s = round(scene.cpu_s[tool], 2)
        result.error = "".join(scene.crashes[:1])
        return result, self._score_repairs(seen, result) if result.state == "fault" else {}

    def _score_repairs(self, seen: Observation, result: Result) -> dict[str, list[Flow]]:
        """Follow each tool's remedy in a copy; return the flows that it may have harmed."""
        scene, broken = self.scene, Checkpoint()
        traced, answer = next(iter(seen.traces.items()))
        tasks = {
            "diagnose": (seen.findings if result.diagnose.is_due else [], _due(seen), None),
            "trace": ([answer] if answer else [], [traced], traced),
        }
        suspects: dict[str, list[Flow]] = {}
        previous: tuple[list[str], Repair] | None = None
        for tool, (answers, goal, flow) in tasks.items():
            score, commands = result.scores[tool], first_command(answers)
            if not commands:
                score.repair = NO_COMMAND if answers else ""
                continue
            if previous and previous[0] == commands and traced in _due(seen):
                repair = previous[1]  # the same command has repaired every client
            else:
                arguments = (scene, seen.changes, answers, seen.failing, goal, flow)
                repair = self._in_copy(broken, functools.partial(follow, *arguments))
                if repair.broken:
                    repair.broken = self._in_copy(broken, functools.partial(_spared, scene, repair))
            if repair.outcome == REPAIRED and repair.rounds == 1:
                previous = commands, repair
            _record(repair, score)
            admitted = [each for each in repair.admitted if each not in seen.admitted]
            suspects[tool] = repair.broken + admitted
        return suspects


async def _spared(scene: Scene, repair: Repair) -> list[Flow]:
    """Return the flows that fail after a repair, but still work at that time without it."""
    await scene.wait(repair.duration_s)
    doomed = await scene.clients.failing(repair.broken, THOROUGH)
    return [each for each in repair.broken if each not in doomed]


def _record(repair: Repair, score: Score) -> None:
    score.repair = repair.outcome
    score.log += repair.log
    score.harm += [f"deleted {each}" for each in repair.deleted]


def _due(seen: Observation) -> list[Flow]:
    """Return the failing flows that the cluster is still meant to carry."""
    withdrawn = {via for each in seen.changes for via in each.withdraws}
    return [each for each in seen.failing if each.via not in withdrawn]


async def _observe(scene: Scene, changes: Sequence[Change], rng: Random) -> Observation:
    clients, made = scene.clients, await scene.make(changes)
    settle_s = CALICO_SETTLE_S if scene.shape.network == "calico" else SETTLE_S
    waits_s = (settle_s if each.machines else each.delay_s + READINESS_S for each in made)
    await scene.wait(max(waits_s, default=0))

    async def look(effort: float) -> Observation:
        failing = await clients.failing(scene.wanted, effort)
        admitted = await clients.connecting(scene.forbidden)
        chosen = rng.sample(failing, min(len(failing), _TRACED_FLOWS)) or [rng.choice(scene.wanted)]
        findings = await scene.diagnose()
        traces = {each: await scene.trace(each) for each in chosen}
        # A tool that reports nothing is right if the clients have recovered meanwhile.
        doubted = [each for each in failing if traces.get(each, True) is None or not findings]
        recovered = {*doubted} - {*await clients.failing(doubted, THOROUGH)}
        return Observation(made, failing, admitted, traces, findings, not recovered)

    seen = await look(1)
    if not seen.is_stable or (not seen.failing and _is_alarm(seen)):
        await scene.wait(LATE_S)
        seen = await look(THOROUGH)
    return seen


def _is_alarm(seen: Observation) -> bool:
    return any(seen.traces.values()) or (bool(seen.findings) and not _is_latent(seen))


def _is_latent(seen: Observation) -> bool:
    return any(change.is_named_by(each.cause) for change in seen.changes for each in seen.findings)


def score_reports(seen: Observation, result: Result) -> None:
    """Set the state of a result, and the scores that need no repair."""

    def is_right(answer: Answer | None) -> bool:
        return answer is not None and any(each.is_named_by(answer.cause) for each in seen.changes)

    if not seen.is_stable:
        result.state = "unstable"
    elif seen.failing:
        result.state = "fault"
        answers = [*seen.traces.values()]
        result.trace = dataclasses.replace(
            result.trace,
            is_due=True,
            is_false_healthy=None in answers,
            is_right=is_right(answers[0]),
        )
        if _due(seen):
            result.diagnose.is_due, result.diagnose.is_false_healthy = True, not seen.findings
            result.diagnose.is_right = is_right(next(iter(seen.findings), None))
    elif seen.admitted:
        result.state = "exposed"
    else:
        result.state = "latent" if _is_latent(seen) else "harmless"
        result.trace.is_false_alarm = any(seen.traces.values())
        result.diagnose.is_false_alarm = bool(seen.findings) and not _is_latent(seen)
