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
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import STDIN, read_text_file
from podwire.emulator.base.files.yamltext import load_yaml
from podwire.emulator.cluster.spec.cluster_file import load_spec
from podwire.emulator.cluster.virtual.cluster import VirtualCluster
from podwire.emulator.net.sim.world import simulate
from podwire.emulator.reach.answers import answer
from podwire.emulator.reach.blueprint.install import install
from podwire.emulator.reach.blueprint.plan import plan
from podwire.emulator.reach.core.flows import questions_of
from podwire.emulator.reach.core.ranges import union
from podwire.emulator.reach.core.table import Table
from podwire.emulator.reach.findings import findings_of
from podwire.emulator.reach.inputs.reader import read
from podwire.emulator.reach.lab import Lab, Scenario
from podwire.emulator.reach.notes import notes_of
from podwire.emulator.reach.outage import Outage
from podwire.emulator.reach.result import Reachability
from podwire.emulator.reach.survey import Survey

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.emulator.net.sim.world import World
    from podwire.emulator.reach.core.flows import Question
    from podwire.emulator.reach.core.report import Connection
    from podwire.emulator.reach.inputs.model import Inputs
    from podwire.emulator.reach.lab import Progress

ReachInput = str | os.PathLike[str] | Mapping[str, Any]
# The closed connections that get a cause; each takes a few milliseconds.
MAX_EXPLAINED: Final = 1000
_UNEXPLAINED: Final = "not explained, because so many are closed; ask with --from and --to"


@dataclass(frozen=True)
class Request:
    """The arguments of one run; without ``surveys``, only the ``questions`` are answered."""

    inputs: Sequence[ReachInput]
    base: Sequence[ReachInput] = ()
    without: Sequence[str] = ()
    questions: Sequence[Question] = ()
    namespace: str = "default"
    cluster_file: str | None = None
    surveys: bool = True


def reach(
    *inputs: ReachInput,
    base: ReachInput | Sequence[ReachInput] = (),
    without: str | Sequence[str] = (),
    expect: str | os.PathLike[str] | Sequence[Mapping[str, str]] | None = None,
    namespace: str = "default",
    cluster_file: str | os.PathLike[str] | None = None,
) -> Reachability:
    """Find the connections that manifests allow, as ``podwire reach`` does.

    Each input is a file, a directory or an object as a ``dict``.  ``base`` has the inputs to
    compare with, and ``without`` the outages, such as ``"zone=b"``.  ``expect`` is a file of
    expected flows, or their list.  ``namespace`` applies to objects and flows that have none, and
    ``cluster_file`` sets the address ranges and nodes that the inputs lack.

    The call needs no running cluster, and blocks until it is done.  Raises ``UsageError`` for
    invalid input.
    """
    request = Request(
        inputs,
        [base] if isinstance(base, str | os.PathLike | Mapping) else base,
        [without] if isinstance(without, str) else without,
        () if expect is None else read_questions(expect, namespace),
        namespace,
        None if cluster_file is None else os.fspath(cluster_file),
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
    lists = [questions_of(each, name, namespace) for each in _documents(name) or [None]]
    return [each for own in lists for each in own]


def _documents(name: str) -> list[Any]:
    text = read_text_file(name)
    try:
        return [each for each in load_yaml(text) if each is not None]
    except UsageError as error:
        raise UsageError(f"{name}: {error}") from None


def _settings(name: str | None) -> Mapping[str, Any]:
    """Return the content of a cluster file."""
    settings, *others = (_documents(name) if name is not None else []) or [{}]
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
    states = [read(e, namespace=request.namespace) for e in (request.base, request.inputs) if e]
    scenarios = [_scenario(each, settings, request.without) for each in states]

    async def main(simulated: World) -> Reachability:
        simulated.trace.is_kept = False
        before = None
        if request.base:
            async with _running(simulated, scenarios[0], progress) as lab:
                before = await _observe(lab, request, progress, is_base=True)
        async with _running(simulated, scenarios[-1], progress) as lab:
            if request.without:
                before = await _observe(lab, request, progress, is_base=True)
                progress("waiting for evictions")
                await lab.outage.cause(lab.cluster, lab.api)
                lab = await Lab.of(lab.cluster, lab.api, lab.scenario, lab)
            return (await _observe(lab, request, progress, before))[0]

    notes = dict.fromkeys(note for each in scenarios[::-1] for note in notes_of(*each[:2]))
    return replace(simulate(main), notes=(*scenarios[-1].outage.notes, *notes))


def _scenario(inputs: Inputs, settings: Mapping[str, Any], without: Sequence[str]) -> Scenario:
    blueprint = plan(inputs, settings)
    outage = Outage.of(without, blueprint) if without else Outage()
    return Scenario(inputs, outage.prepared(blueprint), outage)


@contextlib.asynccontextmanager
async def _running(simulated: World, scenario: Scenario, progress: Progress) -> AsyncGenerator[Lab]:
    progress("starting the cluster")
    spec = load_spec(json.dumps(scenario.blueprint.cluster))
    with tempfile.TemporaryDirectory(prefix="podwire-reach-") as directory:
        cluster = await VirtualCluster.start(simulated, spec, Path(directory))
        try:
            async with cluster.make_client() as api:
                await install(scenario.blueprint, api, progress)
                yield await Lab.of(cluster, api, scenario)
        finally:
            await cluster.stop()
            cluster.leave_world()


async def _observe(
    lab: Lab,
    request: Request,
    progress: Progress,
    before: tuple[Reachability, Table] | None = None,
    *,
    is_base: bool = False,
) -> tuple[Reachability, Table]:
    """Probe one state of the cluster, and compare it with the one ``before``."""
    old, old_table = before or (Reachability(), Table())
    found, table = Reachability(), Table()
    if request.surveys:
        survey = Survey(lab, progress, old_table.regions)
        await survey.run()
        table, known = survey.table, {(each.subject, each.summary) for each in old.findings}
        findings = await findings_of(survey)
        found = Reachability(
            () if is_base else table.connections(table.rows()),
            findings=tuple(
                replace(e, is_new=(e.subject, e.summary) not in known) for e in findings
            ),
            names=tuple(sorted(table.names)),
            _outside=union(table.regions) - lab.own_ranges,
        )
        if before is not None:
            opened, closed = table.changes_since(old_table)
            if request.without:
                # That the pods which are left treat a client alike opens nothing.
                opened = [each for each in opened if each.pair not in old_table.pairs]
            found = replace(
                found,
                is_diff=True,
                opened=table.connections(opened),
                closed=await _with_causes(survey, table.connections(closed), progress),
            )
    flows = []
    # An expectation is about the last state only.
    for index, each in enumerate(e for e in request.questions if not (is_base and e.expected)):
        progress(f"{index:,} of {len(request.questions):,} flows")
        result = await answer(lab, each)
        flows.append(replace(result, before=old.flows[index].verdict) if old.flows else result)
    return replace(found, flows=tuple(flows)), table


async def _with_causes(
    survey: Survey, closed: Sequence[Connection], progress: Progress
) -> tuple[Connection, ...]:
    found = []
    for index, each in enumerate(closed[:MAX_EXPLAINED]):
        progress(f"causes of {index:,} of {len(closed):,} closed connections")
        found.append(replace(each, cause=await survey.cause(each)))
    return (*found, *(replace(each, cause=_UNEXPLAINED) for each in closed[MAX_EXPLAINED:]))
