"""One round trip: makes a change, dumps the cluster, and examines the copy."""

from __future__ import annotations

import json
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

import podwire
from podwire.apps.reach.blueprint.install import install
from podwire.apps.reach.blueprint.objects import identity
from podwire.apps.reach.blueprint.plan import plan
from podwire.apps.reach.inputs.reader import read
from podwire.apps.reach.notes import notes_of
from podwire.apps.reach.run import Request, read_questions
from podwire.apps.reach.run import run as run_reach
from podwire.diagnosis.core.model.finding import FindingKind
from tests.generated.diagnosis.accounting import checked_diagnosis
from tests.generated.diagnosis.answers import Form
from tests.generated.diagnosis.clients import Clients
from tests.generated.diagnosis.plans import plan_of
from tests.generated.diagnosis.runs import _ABANDONED, READINESS_S, Judge
from tests.generated.dumps.outcomes import LOST, Loaded, edited_objects, outcome_of, warning_about

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.apps.reach.blueprint.plan import Blueprint
    from podwire.testing.simulation.simulation import Simulation
    from tests.generated.diagnosis.changes.change import Change
    from tests.generated.diagnosis.clients import Flow
    from tests.generated.diagnosis.plans import Plan
    from tests.generated.diagnosis.results import Result
    from tests.generated.diagnosis.runs import Script
    from tests.generated.diagnosis.scene import Scene
    from tests.generated.diagnosis.shapes import Object

# These only make a dump large.
_NOT_DUMPED: Final = (
    *("Event", "Lease", "CustomResourceDefinition", "ClusterRole", "ClusterRoleBinding"),
    *("APIService", "ComponentStatus", "NodeMetrics", "PodMetrics"),
)
_TRACED_FLOWS: Final = 1
_SKIPPED_FAMILIES: Final = ("benign", "stuck-pods", "flapping")


class _Examination(NamedTuple):
    """What the tools report in one cluster."""

    findings: Sequence[podwire.Finding]
    # Those of traces and findings, with their notes.
    causes: list[str]
    undelivered: list[Flow]


async def dump_of(cluster: podwire.Cluster) -> list[Object]:
    objects = []
    for kind in await cluster._api.discover():
        resource = kind.resource
        if "list" in kind.verbs and resource.kind not in _NOT_DUMPED:
            header = {"apiVersion": resource.api_version, "kind": resource.kind}
            objects += [header | obj for obj in (await cluster._api.client.list(resource)).items]
    return objects


def _as_list(objects: Sequence[Object]) -> Object:
    return {"apiVersion": "v1", "kind": "List", "items": objects}


def _load(objects: Sequence[Object]) -> tuple[Loaded, Blueprint]:
    inputs = read([_as_list(objects)])
    blueprint = plan(inputs, is_interactive=True)
    warnings = [*blueprint.warnings, *notes_of(inputs, blueprint)]
    return Loaded(objects, warnings, set(map(identity, blueprint.objects))), blueprint


class RoundTripJudge(Judge):
    """Draws changes as ``Judge`` does.  The state of a result is its outcome."""

    _round_trip: RoundTrip

    def customize(self, plan: Plan) -> None:
        super().customize(plan)
        # After a checkpoint, the cluster can run only in a copy of this process.
        healthy = self._in_copy(self.healthy, lambda: dump_of(self.scene.cluster))
        self._round_trip = RoundTrip(self._simulation, self.scene, healthy)

    def score(self, changes: Sequence[Change], result: Result, script: Script) -> Result:
        (change,) = changes
        result.labels, result.commands = [change.label], list(change.commands)
        return self.healthy.call(lambda: self._round_trip.run(change, result))


class RoundTrip:
    """Starts from a healthy scene and its dump; a run replaces the cluster with the copy."""

    def __init__(self, simulation: Simulation, scene: Scene, healthy: Sequence[Object]) -> None:
        self._simulation = simulation
        self.scene = scene
        self._before, _ = _load(healthy)

    def run(self, change: Change, result: Result) -> Result:
        """Make a change, and complete the result with its outcome."""
        run = self._simulation.run
        if not (failing := run(self._break(change))):
            result.state = _ABANDONED
            return result
        after, blueprint = _load(run(dump_of(self.scene.cluster)))
        if change.machines and not edited_objects(change, self._before, after):
            # Starting the copy would only repeat the run of a healthy cluster.
            original = copy = _Examination((), [], [])
        else:
            original = run(self._examine(()))
            file = Path(tempfile.gettempdir(), "copy.json")
            file.write_text(json.dumps(blueprint.cluster))
            run(self._replace_cluster(file, blueprint))
            copy = run(self._examine(failing))

        true_cause = next(filter(change.is_named_by, original.causes), "")
        result.state = outcome_of(
            change,
            self._before,
            after,
            copy.causes,
            still_fails=bool(copy.undelivered),
            true_cause=true_cause,
            is_behind_server="two-tiers" in result.families,
        )
        warning = warning_about(change, self._before, after, true_cause)
        problems = [f"the copy gains: {cause}" for cause in _gained(change, original, copy)]
        if result.state == LOST:
            problems.append("the fault has vanished without a warning")
        elif not warning:
            problems += self._open_for_reach(after, copy.undelivered)
        result.error = "\n".join([*problems, *self.scene.crashes[:1]])
        result.trace.log = [
            *(f"original: {cause}" for cause in original.causes[:1]),
            *(f"copy: {cause}" for cause in copy.causes[:1]),
            *([f"warning: {warning}"] if warning else []),
        ]
        return result

    async def _break(self, change: Change) -> list[Flow]:
        """Make a change, and return some of the IPv4 flows that keep failing."""
        scene = self.scene
        if not await scene.make([change]):
            return []
        failing = [flow for flow in scene.wanted if flow.version == 4]
        for seconds in (change.delay_s, READINESS_S):
            await scene.wait(seconds)
            if not (failing := await scene.clients.failing(failing)):
                break
        return failing[:_TRACED_FLOWS]

    async def _examine(self, flows: Sequence[Flow]) -> _Examination:
        findings = await checked_diagnosis(self.scene.cluster)
        causes, undelivered = [], []
        for flow in flows:
            answers = await self.scene.trace(flow)
            causes += [answer.cause for answer in answers]
            if any(answer.form is Form.FAILURE for answer in answers):
                undelivered.append(flow)
        return _Examination(findings, causes + [each.cause for each in findings], undelivered)

    async def _replace_cluster(self, file: Path, blueprint: Blueprint) -> None:
        """Stop the scene's cluster, and start the copy in its place."""
        scene, addresses = self.scene, self.scene.clients.addresses
        await scene.cluster.__aexit__(None, None, None)
        scene.cluster = await podwire.Cluster(file, name="copy", time="virtual").__aenter__()
        await install(blueprint, scene.cluster._api.client, lambda _: None)
        scene.clients = Clients(scene.cluster)
        scene.clients.addresses = addresses
        await scene.clients.refresh()

    def _open_for_reach(self, dump: Loaded, flows: Sequence[Flow]) -> list[str]:
        """Return a problem for each of these flows to a Service's name that ``reach`` passes."""
        expectations = []
        for flow in flows:
            if flow.via == "name":
                namespace, pod = self.scene.clients.source(flow)
                ends = {"from": f"pod/{pod}", "to": f"{flow.target}:80"}
                expectations.append({"namespace": namespace, **ends, "expect": "open"})
        if not expectations:
            return []
        questions = read_questions(expectations, "default")
        request = Request([_as_list(dump.objects)], questions=questions, surveys=False)
        report = run_reach(request, lambda _: None)
        return [f"reach calls {flow.target} open" for flow in report.flows if flow.ok]


def _gained(change: Change, original: _Examination, copy: _Examination) -> list[str]:
    """Return the copy's findings that have no counterpart in the original."""
    kinds = {finding.kind for finding in original.findings}
    gained = []
    for finding in copy.findings:
        # A pod that is unready in the dump is the original's fault, or an effect of it.
        is_kept = finding.kind in kinds or (finding.kind == FindingKind.POD_GATE and kinds)
        if not (finding.is_note or is_kept or change.is_named_by(finding.cause)):
            gained.append(finding.cause)
    return gained


def plans_of(seeds: Iterable[int]) -> Iterator[Plan]:
    """Yield the plans that have IPv4 and a lasting fault, each with only its first change."""
    for given in map(plan_of, seeds):
        if 4 in given.shape.versions and given.families[0] not in _SKIPPED_FAMILIES:
            yield given._replace(families=given.families[:1], is_screened=True)
