"""Asks the daemons of a cluster's machines why attempts failed."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Final, TypeVar

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.status import HANGING_AFTER_S, machines_of
from podwire.emulator.diagnosis.core.places import machine_with
from podwire.emulator.diagnosis.core.reasons import questions
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.reasons import Question, Reason
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector

T = TypeVar("T")

# The attempts come in the order of their importance, so the last questions are left out.
MAX_QUESTIONS: Final = 96
# For each question: those on its way, the owner of its address, routers, and then others.
MAX_MACHINES_ASKED: Final = 16


async def with_reasons(
    evidence: Evidence, attempts: Iterable[Attempt], status: ClusterStatus, transport: Connector
) -> Evidence:
    """Return the evidence with the daemons' answers to the questions that attempts raise."""
    asked = [*dict.fromkeys(each for attempt in attempts for each in questions(attempt))]
    by_machine: dict[str, list[Question]] = {}
    for question in asked[:MAX_QUESTIONS]:
        for name in _machines_for(question, evidence):
            by_machine.setdefault(name, []).append(question)

    async def ask(name: str) -> Sequence[Sequence[Reason]] | None:
        return await ask_machine(
            name, status, transport, lambda node: node.reasons(by_machine[name])
        )

    answered = await asyncio.gather(*map(ask, by_machine))
    found: dict[Question, list[tuple[str, Reason]]] = {}
    for (name, own), response in zip(by_machine.items(), answered, strict=True):
        for question, reasons in zip(own, response or (), strict=False):
            found.setdefault(question, []).extend((name, each) for each in reasons)
    return evidence.with_facts(reasons=found)


def _machines_for(question: Question, evidence: Evidence) -> list[str]:
    routers = (each.name for each in evidence.topology.of_kind("router"))
    owner = machine_with(evidence, question.address)
    names = dict.fromkeys((*question.path, owner, *routers, *evidence.nodes))
    return [name for name in names if name in evidence.nodes][:MAX_MACHINES_ASKED]


async def ask_machine(
    name: str,
    status: ClusterStatus,
    transport: Connector,
    call: Callable[[NodeClient], Awaitable[T]],
) -> T | None:
    """Return a machine's response; None if it has just failed, or runs an earlier release."""
    for control in (each["control"] for each in machines_of(status) if each["name"] == name):
        with contextlib.suppress(PodwireError, TimeoutError):
            async with asyncio.timeout(2 * HANGING_AFTER_S), NodeClient(control, transport) as node:
                return await call(node)
    return None
