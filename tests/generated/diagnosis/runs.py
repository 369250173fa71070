"""One run: draws the changes of a seed, makes them, and scores both tools."""

from __future__ import annotations

import contextlib
import dataclasses
import functools
from random import Random
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.testing.simulation.simulation import Simulation
from tests.generated.diagnosis.answers import findings_that_count, trace_that_counts
from tests.generated.diagnosis.changes.distractions import distractions
from tests.generated.diagnosis.customizations.catalog import RECIPES
from tests.generated.diagnosis.forks import Checkpoint, CopyError, CpuLimitError
from tests.generated.diagnosis.outages import between_outages
from tests.generated.diagnosis.plans import FAMILIES
from tests.generated.diagnosis.repairs import first_command, follow
from tests.generated.diagnosis.results import (
    DOES_NOT_END,
    NO_COMMAND,
    REPAIRED,
    TRACED_ONLY,
    Result,
)
from tests.generated.diagnosis.scene import Scene

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Sequence

    from tests.generated.diagnosis.answers import Answer
    from tests.generated.diagnosis.changes.change import Change
    from tests.generated.diagnosis.clients import Flow
    from tests.generated.diagnosis.plans import Plan
    from tests.generated.diagnosis.repairs import Repair
    from tests.generated.diagnosis.results import Score
    from tests.generated.diagnosis.shapes import Shape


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
# Idle neighbor and bridge entries, and recent drops, have expired by then.
PAUSE_S: Final = 400
# The time between a fault and the harmless changes that follow it.
_DISTRACTION_S: Final = 10
_MAX_GROUPS: Final = 4
# A seed draws again if its change breaks nothing, or if a daemon undoes it.
_MAX_TRIES: Final = 6
# No object declares these targets, so ``diagnose`` cannot know that a client wants them.
_UNDECLARED: Final = ("alias", "address")
_ABANDONED: Final = "abandoned"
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
    # Whether clients fail in new pods, although they work in the present ones.
    fails_new_pods: bool = False


class Script(NamedTuple):
    """What happens in a run besides its changes.

    With ``must_break``, the run is abandoned as soon as it is clear that no client fails.
    """

    must_break: bool = False
    distractions: Sequence[Change] = ()
    pause_s: float = 0


class Judge:
    """Starts a cluster in this process, and runs seeds in copies of it."""

    def __init__(self, shape: Shape) -> None:
        self._simulation = Simulation(0)
        self.scene = Scene(shape)
        self._simulation.run(self.scene.start())
        self.healthy = Checkpoint()

    def _in_copy[T](self, origin: Checkpoint, main: Callable[[], Coroutine[Any, Any, T]]) -> T:
        return origin.call(lambda: self._simulation.run(main()))

    def customize(self, plan: Plan) -> None:
        """Build the customizations of a plan's block in this process."""
        rng, survey = Random(f"customizations {plan.block}"), self.scene.survey
        built = {name: RECIPES[name].build(rng, survey) for name in plan.customizations}
        if built:
            self._simulation.run(self.scene.customize(built))
        self.healthy = Checkpoint()

    def run(self, plan: Plan) -> Result:
        rng = Random(f"changes {plan.seed}")
        later = distractions(rng, self.scene.survey) if plan.is_distracted else []
        for tries in range(1, _MAX_TRIES + 1):
            if plan.fallback and tries > _MAX_TRIES // 2:
                plan = plan._replace(families=(plan.fallback,))
            result = Result(plan.seed, plan.shape.name, plan.families)
            result.customizations = plan.customizations
            try:
                chosen = [self._choose(rng, plan, family, result) for family in plan.families]
                may_break = any(may_break for _, may_break in chosen)
                script = Script(may_break and tries < _MAX_TRIES, later, plan.is_paused * PAUSE_S)
                result = self.score([change for change, _ in chosen], result, script)
            except CpuLimitError as error:
                result.state, result.error = DOES_NOT_END, str(error)
            except CopyError as error:
                result.state, result.error = "error", str(error)
            if result.state != _ABANDONED:
                break
        return result

    def _draw(self, rng: Random, family: str) -> Change:
        for _ in range(_MAX_DRAWS):
            with contextlib.suppress(IndexError):
                return FAMILIES[family].draw(rng, self.scene.survey)
        raise AssertionError(f"{family} has no change for {self.scene.shape.name}")

    def _choose(self, rng: Random, plan: Plan, family: str, result: Result) -> tuple[Change, bool]:
        """Return a change that the cluster accepts, and whether it may break a client."""
        scene = self.scene
        if plan.is_screened and len(plan.families) == FAMILIES[family].group == 1:
            return self._draw(rng, family), True  # the run itself screens it

        async def screen(group: list[Change]) -> tuple[list[Change], bool]:
            if not (made := await scene.make(group)) or not plan.is_screened:
                return made, False
            await scene.wait(max(each.delay_s for each in made))
            return made, bool(await scene.clients.failing(scene.wanted, 0))

        def attempt(group: list[Change]) -> tuple[list[Change], bool]:
            result.commands = [command for each in group for command in each.commands]
            return self._in_copy(self.healthy, functools.partial(screen, group))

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

    def score(self, changes: Sequence[Change], result: Result, script: Script) -> Result:
        """Make changes in a copy of the cluster, and return the completed result."""
        result.labels = [each.label for each in changes]
        steps = (*changes, *script.distractions)
        result.commands = [command for each in steps for command in each.commands]
        result.commands += [f"sleep {script.pause_s}"] if script.pause_s else []
        result, suspects = self.healthy.call(lambda: self._score(changes, result, script))
        # A repair can uncover what the other change does.
        excused: set[Flow] = set()
        faults = [each for change in changes for each in (change, *change.parts)]
        if len(faults) > 1 and any(suspects.values()):
            for change in faults:
                excused |= self._in_copy(self.healthy, functools.partial(self._effects, change))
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
        self, changes: Sequence[Change], result: Result, script: Script
    ) -> tuple[Result, dict[str, list[Flow]]]:
        scene = self.scene
        self._simulation.reseed(result.seed)
        rng = Random(f"flows {result.seed}")
        seen = self._simulation.run(_observe(scene, changes, script, rng))
        if seen is None:
            result.state = _ABANDONED
            return result, {}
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
            if tool == "trace" and repair.unrepaired:
                score.repair = TRACED_ONLY
                score.log.append(f"still failing: {', '.join(map(str, repair.unrepaired))}")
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
    """Return the failing flows that the cluster's objects still declare."""
    withdrawn = {via for each in seen.changes for via in each.withdraws}
    return [each for each in seen.failing if each.via not in (*withdrawn, *_UNDECLARED)]


async def _ask(
    scene: Scene, changes: list[Change], failing: list[Flow], rng: Random
) -> Observation:
    """Run both tools, after the clients of ``failing`` have failed."""
    chosen = rng.sample(failing, min(len(failing), _TRACED_FLOWS)) or [rng.choice(scene.wanted)]
    # A note cannot be a false alarm.
    faults = changes if failing else []
    findings = findings_that_count(await scene.diagnose(), faults)
    traces = {each: trace_that_counts(await scene.trace(each), faults) for each in chosen}
    admitted = await scene.clients.connecting(scene.forbidden)
    return Observation(changes, failing, admitted, traces, findings)


async def _confirmed(scene: Scene, seen: Observation) -> Observation:
    """Mark an observation as unstable if a tool reports nothing because clients have recovered."""
    doubts = [[each] for each in seen.failing if seen.traces.get(each, True) is None]
    if not seen.findings and _due(seen):
        doubts.append(_due(seen))
    for flows in doubts:
        if not await scene.clients.failing(flows, THOROUGH):
            return seen._replace(is_stable=False)
    return seen


def _settle_s(scene: Scene, change: Change) -> float:
    if not change.machines:
        return change.delay_s + READINESS_S
    return CALICO_SETTLE_S if scene.shape.network == "calico" else SETTLE_S


async def _observe(
    scene: Scene, changes: Sequence[Change], script: Script, rng: Random
) -> Observation | None:
    """Make the changes, and run clients and tools; return None if the run is abandoned."""
    clients, made = scene.clients, await scene.make(changes)
    if ask_after_s := max((each.ask_after_s for each in made), default=0):
        await scene.wait(ask_after_s)
        return await _ask(scene, made, await clients.failing(scene.wanted), rng)
    sentinel = next((each.flaps for each in made if each.flaps), None)
    delay_s = max((each.delay_s for each in made), default=0)
    await scene.wait(delay_s)
    if script.must_break and not sentinel and not (made and await clients.failing(scene.wanted, 0)):
        return None
    if script.distractions:
        await scene.wait(_DISTRACTION_S)
        await scene.make(script.distractions)
    if sentinel:
        failing = await between_outages(scene, sentinel)
        return await _ask(scene, made, failing, rng) if failing or not script.must_break else None

    settle_s = max((_settle_s(scene, each) for each in made), default=0)
    await scene.wait(max(settle_s - delay_s, script.pause_s))
    failing = await clients.failing(scene.wanted)
    if script.must_break and not failing:
        return None
    seen = await _confirmed(scene, await _ask(scene, made, failing, rng))
    if not seen.is_stable or (not seen.failing and _is_alarm(seen)):
        await scene.wait(LATE_S)
        failing = await clients.failing(scene.wanted, THOROUGH)
        seen = await _confirmed(scene, await _ask(scene, made, failing, rng))
    if made and all(each.is_benign for each in made):
        errors = {str(each): clients.errors[each] for each in seen.failing}
        errors = errors or await clients.failing_in_new_pods(scene.wanted)
        assert not errors, f"a change that should be harmless breaks clients: {errors}"
    elif not seen.failing and _is_alarm(seen):
        return seen._replace(fails_new_pods=bool(await clients.failing_in_new_pods(scene.wanted)))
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
            is_hedged=is_right(answers[0]) and answers[0].is_hedged,
        )
        if _due(seen):
            result.diagnose.is_due, result.diagnose.is_false_healthy = True, not seen.findings
            # Where a note is enough, its place in the list does not matter.
            may_be_note = any(each.hint for each in seen.changes)
            right = [*filter(is_right, seen.findings if may_be_note else seen.findings[:1])]
            result.diagnose.is_right = bool(right)
            result.diagnose.is_hedged = bool(right) and right[0].is_hedged
    elif seen.admitted:
        result.state = "exposed"
    else:
        is_latent = _is_latent(seen) or seen.fails_new_pods
        result.state = "latent" if is_latent else "harmless"
        result.trace.is_false_alarm = any(seen.traces.values())
        result.diagnose.is_false_alarm = bool(seen.findings) and not is_latent
