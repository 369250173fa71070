"""Chooses what to ask the daemons about a failed attempt, and turns their replies into findings.

The evidence shows that a route is missing, but only the daemon knows which setting made it omit the
route.  So a failure is explained in two rounds.  The caller sends the ``questions`` to the nodes,
and stores their ``Reason`` values in ``Evidence.reasons``, from which ``explain`` then picks one.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    causing,
)
from podwire.diagnosis.core.packets.journey import journey_of
from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.host.control.reasons import NOT_MASQUERADED, Question
from podwire.emulator.kube.changes.corrections import UNDO

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.packets.journey import Journey
    from podwire.diagnosis.core.packets.unmasqueraded import Unmasqueraded
    from podwire.emulator.host.control.reasons import Reason


def questions(attempt: Attempt) -> list[Question]:
    """Return the distinct questions that an attempt raises, those about the last address first."""
    raised: list[Question] = []
    for exchange in attempt.exchanges:
        # A request fails only after its connection has succeeded.
        if exchange.failed and exchange.purpose != "request":
            raised += _questions(attempt, exchange)
    for loss in attempt.losses:
        raised += _questions(attempt, loss)
    return list(dict.fromkeys(raised))


def _questions(attempt: Attempt, exchange: Exchange) -> Iterator[Question]:
    """Yield a question for each destination of an exchange: reply, tunnel, endpoint and target."""
    journey = journey_of(exchange)

    def question(direction: str, source: str, address: str, port: int = 0) -> Question:
        path = _machines_passed(journey, direction) or (attempt.client.node,)
        return Question(source, address, port, exchange.protocol, path)

    if last_step := journey.end:
        if last_step["direction"] == "reply":
            yield question("reply", last_step["header"]["src"], last_step["header"]["dst"])
        if tunnel := last_step["outer"]:
            yield question(last_step["direction"], tunnel["src"], tunnel["dst"])
    if exchange.endpoint:
        yield question("request", attempt.client.ip, exchange.endpoint, exchange.endpoint_port)
    yield question("request", attempt.client.ip, exchange.address, exchange.port)


def _machines_passed(journey: Journey, direction: str) -> tuple[str, ...]:
    """Return the machines of a request or a reply; one that a loop repeats has its last place."""
    machines: list[str] = []
    for step in journey.going(direction):
        if step["node"] in machines:
            machines.remove(step["node"])
        machines.append(step["node"])
    return tuple(machines)


def explain(attempt: Attempt, evidence: Evidence, found: Finding | None) -> Finding | None:
    """Return the first decision by which a daemon explains an attempt, or None.

    ``found`` is the cause that the evidence alone suggests; only details of its kind count.
    """
    known_kind = found.kind if found else ""
    for question in questions(attempt):
        replies = []
        for node, reason in evidence.reasons.get(question, ()):
            if not reason.is_detail or reason.kind == known_kind:
                replies.append((node, reason))
        if replies:
            return _finding_of_replies(replies, last_machine=question.path[-1])
    return None


def explain_unmasqueraded(request: Unmasqueraded, evidence: Evidence) -> Finding | None:
    """Return the setting by which the pod network lets a request keep its source, or None."""
    for question, replies in evidence.reasons.items():
        if (question.source, question.address) != (request.pod, request.server):
            continue
        for node, reason in replies:
            if node == request.node and reason.kind == NOT_MASQUERADED:
                finding = finding_of(node, reason._replace(kind=FindingKind.ROUTE_MISSING))
                consequence = (
                    f"the pod's address {request.pod} is not masqueraded when it leaves the pod "
                    f"network, and {request.unrouted} has no route back to it"
                )
                return causing(finding, consequence)
    return None


def _finding_of_replies(replies: Sequence[tuple[str, Reason]], last_machine: str) -> Finding:
    """Return the finding for one of the nodes' reasons, with its effects on all nodes."""
    # The machine at which the packet ended knows best.
    at_end = [(node, reason) for node, reason in replies if node == last_machine]
    chosen_node, chosen = (at_end or replies)[0]
    effects = []
    for _, reason in replies:
        if reason.cause == chosen.cause and reason.effect:
            effects.append(reason.effect)
    return finding_of(chosen_node, chosen, effects)


def finding_of(node: str, reason: Reason, effects: Sequence[str] = ()) -> Finding:
    """Return the finding for a reason that a machine gives; it is about an object, or ``node``."""
    remedy = with_commands(reason.remedy, reason.commands)
    if reason.opens:
        warned = remedy.after(f"This opens {reason.opens}. Only if that is intended,")
        remedy = Remedy(warned.advice, *remedy.commands, purpose="opening")
    return Finding(
        FindingKind.of(reason.kind),
        Depth.CONFIGURATION,
        cause=reason.cause,
        remedy=remedy,
        subject=Subject(*reason.subject) if reason.subject else Subject("Machine", node),
        effects=tuple(dict.fromkeys(effects)),
        node="" if reason.subject else node,
    )


def with_commands(advice: str, commands: Sequence[Sequence[str]]) -> Remedy:
    """Return the remedy with the advice and the argument lists that a daemon reports."""
    lines = (suggest(*each[1:]) if each[0] == "podwire" else Command.of(each) for each in commands)
    return Remedy(advice, *lines, purpose="undo" if advice.startswith(UNDO) else "repair")
