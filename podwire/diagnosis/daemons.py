"""Collects the evidence that depends on a failure, by querying the daemons.

``with_reasons`` queries the routing daemons and controllers for the decisions behind a missing
route or address.  ``with_changed_settings`` asks the nodes that report a mistake which change has
made it.  Both send the journal, in which the daemons look for the cause first.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final

from podwire.cluster.client.status import HANGING_AFTER_S, machines_of
from podwire.diagnosis.core.journal.daemon_journal import journal_for_nodes
from podwire.diagnosis.core.journal.rule_trials import packets_to_try
from podwire.diagnosis.core.model.groups import by_key
from podwire.diagnosis.core.reasons import questions
from podwire.diagnosis.core.views.places import machine_with
from podwire.diagnosis.trials import with_tried_suspects
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_changes import NodeChange
    from podwire.emulator.host.control.node_state import NodeState
    from podwire.emulator.host.control.reasons import Question, Reason
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector


# The attempts come in the order of their importance, so the last questions are left out.
MAX_QUESTIONS: Final = 96
# For each question: those on its path, the owner of its address, routers, and then others.
MAX_MACHINES_ASKED: Final = 16
# The machines that search the journal concurrently; they share the CPUs of the host.
MAX_SEARCHING: Final = 8


async def with_reasons(
    evidence: Evidence, attempts: Iterable[Attempt], status: ClusterStatus, transport: Connector
) -> Evidence:
    """Return the evidence with the nodes' trials and the daemons' reasons for attempts."""
    attempts = list(attempts)
    evidence = await _with_blocking_changes(evidence, attempts, status, transport)
    evidence = await with_tried_suspects(evidence, attempts, status, transport)
    by_machine = _questions_by_machine(attempts, evidence)
    journal = journal_for_nodes(evidence) if by_machine else None

    async def ask(name: str) -> Sequence[Sequence[Reason]] | None:
        return await ask_machine(
            name, status, transport, lambda node: node.reasons(by_machine[name], journal)
        )

    responses = await asyncio.gather(*map(ask, by_machine))
    answers: dict[Question, list[tuple[str, Reason]]] = {}
    for name, response in zip(by_machine, responses, strict=True):
        for question, reasons in zip(by_machine[name], response or (), strict=False):
            answers.setdefault(question, []).extend((name, reason) for reason in reasons)
    return evidence.with_facts(reasons=answers)


async def with_changed_settings(
    evidence: Evidence, status: ClusterStatus, transport: Connector
) -> Evidence:
    """Return the evidence in which the mistakes that nodes report name the journal's changes."""
    origin = evidence.origin or evidence
    names = [name for name, state in origin.nodes.items() if _reports_mistake(state)]
    journal = journal_for_nodes(evidence) if names else None
    if journal is None:
        return evidence
    nodes = dict(origin.nodes)
    slots = asyncio.Semaphore(MAX_SEARCHING)

    async def ask(name: str) -> None:
        async with slots:
            state = await ask_machine(
                name,
                status,
                transport,
                lambda node: node.inspect(brief=True, lean=True, journal=journal),
            )
        if state is not None:
            nodes[name] = nodes[name].copy()
            nodes[name]["misconfigurations"] = state["misconfigurations"]
            nodes[name]["system_pods"] = state["system_pods"]

    await asyncio.gather(*map(ask, names))
    return origin.with_facts(nodes=nodes).of_version(evidence.version)


def _reports_mistake(state: NodeState) -> bool:
    has_failed_pod = any(pod["failure"] for pod in state["system_pods"])
    return has_failed_pod or bool(state["misconfigurations"])


async def _with_blocking_changes(
    evidence: Evidence, attempts: Sequence[Attempt], status: ClusterStatus, transport: Connector
) -> Evidence:
    """Ask the machines whose firewalls have dropped packets which change is responsible."""
    packets = packets_to_try(attempts, evidence)
    if not packets:
        return evidence

    async def ask(name: str) -> Sequence[NodeChange | None] | None:
        return await ask_machine(
            name, status, transport, lambda node: node.blocking_changes(packets[name])
        )

    found = dict(evidence.blocking_changes)
    for name, changes in zip(packets, await asyncio.gather(*map(ask, packets)), strict=True):
        for packet, change in zip(packets[name], changes or (), strict=False):
            if change is not None:
                found[name, packet] = change
    return evidence.with_facts(blocking_changes=found)


def _questions_by_machine(
    attempts: Iterable[Attempt], evidence: Evidence
) -> dict[str, list[Question]]:
    raised: list[Question] = []
    for attempt in attempts:
        raised += questions(attempt)
    asked = list(dict.fromkeys(raised))[:MAX_QUESTIONS]
    return by_key((name, each) for each in asked for name in _machines_for(each, evidence))


def _machines_for(question: Question, evidence: Evidence) -> list[str]:
    """Return the responding machines that are most likely to know the answer to a question."""
    routers = [router.name for router in evidence.topology.of_kind("router")]
    owner = machine_with(evidence, question.address)
    names = dict.fromkeys((*question.path, owner, *routers, *evidence.nodes))
    responding = [name for name in names if name in evidence.nodes]
    return responding[:MAX_MACHINES_ASKED]


async def ask_machine[T](
    name: str,
    status: ClusterStatus,
    transport: Connector,
    call: Callable[[NodeClient], Awaitable[T]],
) -> T | None:
    """Return a machine's response; None if it has just failed."""
    for machine in machines_of(status):
        if machine["name"] != name:
            continue
        with contextlib.suppress(PodwireError, TimeoutError):
            client = NodeClient(machine["control"], transport)
            async with asyncio.timeout(2 * HANGING_AFTER_S), client as node:
                return await call(node)
    return None
