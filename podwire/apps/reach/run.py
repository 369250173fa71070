"""``podwire.reach``: reads the inputs, runs their clusters in virtual time, and reports."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import tempfile
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.agents import networks
from podwire.apps.reach.absent.choice import choose
from podwire.apps.reach.absent.model import Choice
from podwire.apps.reach.absent.pods import add_stand_ins, remove_stand_ins
from podwire.apps.reach.absent.rows import (
    notes_on,
    reported,
    reported_changes,
    unreported_pairs,
    warnings_on,
)
from podwire.apps.reach.blueprint.balancers import assign_addresses
from podwire.apps.reach.blueprint.install import install
from podwire.apps.reach.blueprint.plan import plan
from podwire.apps.reach.control_plane import needed_controllers
from podwire.apps.reach.core.flows import questions_of
from podwire.apps.reach.core.ranges import NONE, union
from podwire.apps.reach.core.table import BLOCKED, Table
from podwire.apps.reach.coverage import service_ports, unprobed_pairs, with_own_address
from podwire.apps.reach.findings.review import review
from podwire.apps.reach.inputs.gaps import reject_if_empty, warnings_of
from podwire.apps.reach.inputs.reader import read
from podwire.apps.reach.ipv6_changes import ipv6_warnings
from podwire.apps.reach.lab import Lab, Scenario
from podwire.apps.reach.notes import notes_of
from podwire.apps.reach.outage import Outage
from podwire.apps.reach.policy_changes import changes_between
from podwire.apps.reach.result import Reachability
from podwire.apps.reach.survey import Survey
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.virtual.cluster import VirtualCluster
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import STDIN, read_text_file
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.net.sim.world import simulate

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.apps.reach.core.flows import Question
    from podwire.apps.reach.core.report import Connection, FlowResult, PolicyChange
    from podwire.apps.reach.core.table import Row
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.apps.reach.lab import Progress
    from podwire.apps.reach.policy_changes import PolicyStates
    from podwire.emulator.net.sim.world import World

ReachInput = str | os.PathLike[str] | Mapping[str, Any]
# The closed connections that get a cause; each takes a few milliseconds.
MAX_EXPLAINED: Final = 1000
_UNEXPLAINED: Final = "not explained, because so many are closed; ask with --from and --to"


@dataclass(frozen=True)
class Request:
    """The arguments of one run, as for ``reach``; ``questions`` are the flows to trace."""

    inputs: Sequence[ReachInput]
    base: Sequence[ReachInput] = ()
    without: Sequence[str] = ()
    questions: Sequence[Question] = ()
    namespace: str = "default"
    cluster_file: str | None = None
    # Whether to probe all pairs too; if False, the report has no connections and no findings.
    surveys: bool = True
    build: bool = False
    strict: bool = False


class _Observation(NamedTuple):
    """The result for one state of the cluster, with the table that a comparison needs."""

    report: Reachability
    table: Table
    policies: PolicyStates


def reach(
    *inputs: ReachInput,
    base: ReachInput | Sequence[ReachInput] = (),
    without: str | Sequence[str] = (),
    expect: str | os.PathLike[str] | Sequence[Mapping[str, str]] | None = None,
    namespace: str = "default",
    cluster_file: str | os.PathLike[str] | None = None,
    build: bool = False,
    strict: bool = False,
) -> Reachability:
    """Find the connections that manifests allow, as ``podwire reach`` does.

    Each input is a file, a directory or an object as a ``dict``.  ``base`` has the inputs to
    compare with, and ``without`` the outages, such as ``"zone=b"``.  ``expect`` is a file of
    expected flows, or their list.  ``namespace`` applies to objects and flows that have none, and
    ``cluster_file`` sets the address ranges and nodes that the inputs lack.  ``build`` allows
    running the installed kustomize or Helm on the kustomizations and charts among the inputs.
    ``strict`` turns the report's ``guesses`` into findings.

    The call needs no running cluster, and blocks until it is done.  Raises ``UsageError`` for
    invalid input.
    """
    if isinstance(base, str | os.PathLike | Mapping):
        base = [base]
    if isinstance(without, str):
        without = [without]
    request = Request(
        inputs=inputs,
        base=base,
        without=without,
        questions=() if expect is None else read_questions(expect, namespace),
        namespace=namespace,
        cluster_file=None if cluster_file is None else os.fspath(cluster_file),
        build=build,
        strict=strict,
    )
    if not _has_loop():
        return run(request, lambda _: None)
    # A thread can run only one event loop.
    with ThreadPoolExecutor(1) as pool:
        return pool.submit(run, request, lambda _: None).result()


def _has_loop() -> bool:
    with contextlib.suppress(RuntimeError):
        return asyncio.get_running_loop() is not None
    return False


def read_questions(expect: object, namespace: str) -> list[Question]:
    """Return the flows of an expectations file or list; raises UsageError."""
    if not isinstance(expect, str | os.PathLike):
        return questions_of(expect, "expect", namespace)
    name = os.fspath(expect)
    questions = []
    # An empty file is rejected like a document that is no list.
    for document in _documents(name) or [None]:
        questions += questions_of(document, name, namespace)
    return questions


def _documents(name: str) -> list[Any]:
    """Return the YAML documents of a file that are not empty."""
    text = read_text_file(name)
    try:
        return [document for document in load_yaml(text) if document is not None]
    except UsageError as error:
        raise UsageError(f"{name}: {error}") from None


def _settings(name: str | None) -> Mapping[str, Any]:
    """Return the content of a cluster file, which may be absent or empty."""
    if name is None:
        return {}
    settings, *others = _documents(name) or [{}]
    if others or not isinstance(settings, Mapping):
        raise UsageError(f"{name}: expected a cluster file, with fields such as serviceCIDR")
    network = settings.get("network")
    chosen = network.get("type") if isinstance(network, Mapping) else network
    if chosen not in (None, networks.PINNING):
        raise UsageError(f"{name}: network: reach always uses {networks.PINNING}, not {chosen!r}")
    return settings


def run(request: Request, progress: Progress) -> Reachability:
    """Check all arguments and inputs, then run the base and the inputs."""
    if not request.inputs:
        raise UsageError("name at least one file or directory, or - for standard input")
    if request.base and request.without:
        raise UsageError("--base and --without each give a diff; use one at a time")
    if [*request.inputs, *request.base].count(STDIN) > 1:
        raise UsageError("standard input can be read only once")
    progress("reading the input")
    settings = _settings(request.cluster_file)
    base_inputs = None
    if request.base:
        base_inputs = read(
            request.base, namespace=request.namespace, build=request.build, is_base=True
        )
    inputs = read(
        request.inputs,
        namespace=request.namespace,
        build=request.build,
        counts_replicas=bool(request.without),
    )
    if not request.questions:
        reject_if_empty(inputs, base_inputs)
    base = _scenario(base_inputs, settings, without=()) if base_inputs else None
    scenario = _scenario(inputs, settings, request.without, base_inputs)
    absent = choose(inputs, base_inputs) if request.surveys else Choice()
    base = base._replace(absent=absent) if base else None
    scenario = scenario._replace(absent=absent)

    async def main(simulated: World) -> Reachability:
        simulated.trace.is_kept = False
        simulated.loop.collect_less_often()  # its few nodes can have thousands of pods
        before = None
        if base is not None:
            async with _running(simulated, base, progress) as lab:
                before = await _observe(lab, request, progress, is_base=True)
        async with _running(simulated, scenario, progress) as lab:
            if request.without:
                before = await _observe(lab, request, progress, is_base=True)
                progress("waiting for evictions")
                await remove_stand_ins(lab.api)
                await lab.outage.cause(lab.cluster, lab.api)
                await add_stand_ins(lab.api, absent, _node_for_stand_ins(scenario))
                lab = await Lab.of(lab.cluster, lab.api, lab.scenario, earlier=lab)
            return (await _observe(lab, request, progress, before)).report

    notes = list(notes_of(scenario.inputs, scenario.blueprint))
    differences = list(scenario.blueprint.warnings)
    if base is not None:
        differences += base.blueprint.warnings
        notes += notes_of(base.inputs, base.blueprint)
    notes += notes_on(absent)
    report = simulate(main)
    return replace(
        report,
        notes=(*scenario.outage.notes, *dict.fromkeys(notes)),
        warnings=(
            *warnings_of(inputs, base_inputs),
            *dict.fromkeys(differences),
            *ipv6_warnings(inputs, base_inputs),
            *report.warnings,
        ),
    )


def _scenario(
    inputs: Inputs, settings: Mapping[str, Any], without: Sequence[str], base: Inputs | None = None
) -> Scenario:
    blueprint = plan(inputs, settings, base=base)
    assign_addresses(blueprint.objects)
    outage = Outage.of(without, blueprint) if without else Outage()
    return Scenario(inputs, outage.prepared(blueprint), outage, base=base)


def _node_for_stand_ins(scenario: Scenario) -> str:
    """Return a node that does not fail, preferably the API server's, which has the fewest pods."""
    nodes = [scenario.blueprint.api_node, *sorted(scenario.blueprint.node_names.values())]
    return next(node for node in nodes if node not in scenario.outage.nodes)


@contextlib.asynccontextmanager
async def _running(simulated: World, scenario: Scenario, progress: Progress) -> AsyncGenerator[Lab]:
    """Run the cluster of a scenario, with all of its objects, for the duration of a block."""
    progress("starting the cluster")
    spec = load_spec(json.dumps(scenario.blueprint.cluster))
    kinds = {obj["kind"] for obj in scenario.blueprint.objects}
    if scenario.blueprint.cluster.get("systemPods"):
        kinds.add("DaemonSet")
    controllers = needed_controllers(kinds)
    with tempfile.TemporaryDirectory(prefix="podwire-reach-") as directory:
        cluster = await VirtualCluster.start(simulated, spec, Path(directory), controllers)
        try:
            async with cluster.make_inside_client() as api:
                await install(scenario.blueprint, api, progress)
                await add_stand_ins(api, scenario.absent, _node_for_stand_ins(scenario))
            # Only over HTTP are custom resources listed with their defaults.
            async with cluster.make_client() as api:
                yield await Lab.of(cluster, api, scenario)
        finally:
            await cluster.stop()
            cluster.leave_world()


async def _observe(
    lab: Lab,
    request: Request,
    progress: Progress,
    before: _Observation | None = None,
    *,
    is_base: bool = False,
) -> _Observation:
    """Probe one state of the cluster, and compare it with the one ``before``."""
    earlier = before or _Observation(Reachability(), Table(), {})
    report, table = Reachability(), Table()
    if request.surveys:
        survey = Survey(lab, progress, earlier.table)
        await survey.run()
        table = survey.table
        report = await _report(survey, earlier.report, is_base=is_base, is_strict=request.strict)
        if before is not None:
            opened, closed = table.changes_since(before.table)
            uncertain = table.uncertain_since(before.table)
            if request.without:
                # If the remaining pods treat a client alike, "partial" becomes "open", but an
                # outage has not opened anything.
                opened = [row for row in opened if row.pair not in before.table.pairs]
                uncertain = [row for row in uncertain if _has_lost(row, before.table, table)]
            lost = reported_changes(table.connections(closed), lab.absent)
            report = replace(
                report,
                is_diff=True,
                _added=frozenset(table.names - before.table.names),
                opened=reported_changes(table.connections(opened), lab.absent),
                uncertain=reported_changes(table.connections(uncertain), lab.absent),
                closed=await _with_causes(survey, lost, progress),
            )
        if any(not (is_base and question.expected) for question in request.questions):
            # Flows concern only the input.
            await remove_stand_ins(lab.api)
            lab = await Lab.of(lab.cluster, lab.api, lab.scenario, earlier=lab)
    flows = await _answers(lab, request.questions, earlier.report, progress, is_base=is_base)
    if before is not None and request.base:
        changes = changes_between(before.policies, lab.policy_states)
        if not request.surveys:
            changes = _concerning(changes, earlier.report.flows, flows)
        report = replace(report, policy_changes=changes)
    return _Observation(replace(report, flows=flows), table, lab.policy_states)


def _has_lost(row: Row, before: Table, after: Table) -> bool:
    """Return whether the probes of a row's pair find anything less open than before."""
    old, new = before.pairs.get(row.pair, BLOCKED), after.pairs.get(row.pair, BLOCKED)
    return bool(old._replace(unknown=NONE).lost_in(new._replace(unknown=NONE)))


def _concerning(
    changes: Sequence[PolicyChange], before: Sequence[FlowResult], after: Sequence[FlowResult]
) -> tuple[PolicyChange, ...]:
    """Return the changes of those policies that have changed a reason why a flow is unknown."""
    titles: set[str] = set()
    for old, new in zip(before, after, strict=False):
        if new.verdict != "blocked":
            titles.update(title for title, _ in old._basis ^ new._basis)
    return tuple(change for change in changes if change.policy in titles)


async def _report(
    survey: Survey, earlier: Reachability, *, is_base: bool, is_strict: bool
) -> Reachability:
    """Return the report of a survey; that of a base needs no list of its connections."""
    faults = await review(survey, is_strict=is_strict)
    table, absent = survey.table, survey.lab.absent
    stand_ins = sorted(end.name for end in survey.lab.ends if end.is_stand_in)
    return Reachability(
        connections=() if is_base else reported(table.connections(table.rows()), absent),
        stand_ins=tuple(stand_ins),
        warnings=tuple(dict.fromkeys((*earlier.warnings, *warnings_on(absent, stand_ins)))),
        findings=faults.findings(earlier.findings),
        guesses=faults.guesses((*earlier.findings, *earlier.guesses)),
        remarks=tuple(sorted(faults.remarks)),
        names=tuple(sorted(table.names)),
        _outside=union(table.regions) - survey.lab.own_ranges,
        _absent=frozenset(survey.lab.workloads - survey.groups.keys()),
        _unprobed=frozenset((*unprobed_pairs(survey), *unreported_pairs(absent, table.names))),
        _service_ports=service_ports(survey),
        _with_own_address=with_own_address(survey),
    )


async def _answers(
    lab: Lab,
    questions: Sequence[Question],
    earlier: Reachability,
    progress: Progress,
    *,
    is_base: bool,
) -> tuple[FlowResult, ...]:
    """Trace the flows, and add to each its verdict in the earlier state, if it has one."""
    if not questions:
        return ()
    from podwire.apps.reach.answers import answer  # imports all of podwire trace

    results: list[FlowResult] = []
    for question in questions:
        # An expectation is about the last state only.
        if is_base and question.expected:
            continue
        index = len(results)
        progress(f"{index:,} of {len(questions):,} flows")
        result = await answer(lab, question)
        if earlier.flows:
            old = earlier.flows[index]
            is_still_unknown = result.verdict == "unknown" and result._basis == old._basis
            result = replace(result, before=old.verdict, is_still_unknown=is_still_unknown)
        results.append(result)
    return tuple(results)


async def _with_causes(
    survey: Survey, closed: Sequence[Connection], progress: Progress
) -> tuple[Connection, ...]:
    """Return the closed connections, of which the first MAX_EXPLAINED get their causes."""
    explained = []
    for index, connection in enumerate(closed):
        cause = _UNEXPLAINED
        if index < MAX_EXPLAINED:
            progress(f"causes of {index:,} of {len(closed):,} closed connections")
            cause = await survey.cause(connection)
        explained.append(replace(connection, cause=cause))
    return tuple(explained)
