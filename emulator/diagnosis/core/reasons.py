"""Chooses what to ask the daemons about a failed attempt, and turns their answers into findings."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.commands import Command, suggest
from podwire.emulator.diagnosis.core.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.diagnosis.core.journey import journey_of
from podwire.emulator.host.control.reasons import Question

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.emulator.diagnosis.core.attempt import Attempt, Exchange
    from podwire.emulator.diagnosis.core.evidence import Evidence
    from podwire.emulator.host.control.reasons import Reason


def questions(attempt: Attempt) -> list[Question]:
    """Return the questions that an attempt raises, those about the last address first."""
    failed = [each for each in attempt.exchanges if each.failed and each.purpose != "request"]
    asked = (each for one in (*failed, *attempt.losses) for each in _questions(attempt, one))
    return [*dict.fromkeys(asked)]


def _questions(attempt: Attempt, exchange: Exchange) -> Iterator[Question]:
    journey, protocol = journey_of(exchange), exchange.protocol

    def path(direction: str) -> tuple[str, ...]:
        names = [step["node"] for step in journey.going(direction)] or [attempt.client.node]
        # A machine that a loop passes again keeps its last place.
        return tuple(reversed(dict.fromkeys(reversed(names))))

    if journey.end is not None and journey.end["direction"] == "reply":
        header = journey.end["header"]
        yield Question(header["src"], header["dst"], 0, protocol, path("reply"))
    if journey.end is not None and (outer := journey.end["outer"]):
        yield Question(outer["src"], outer["dst"], 0, protocol, path(journey.end["direction"]))
    source, way = attempt.client.ip, path("request")
    if exchange.endpoint:
        yield Question(source, exchange.endpoint, exchange.endpoint_port, protocol, way)
    yield Question(source, exchange.address, exchange.port, protocol, way)


def explain(attempt: Attempt, evidence: Evidence, found: Finding | None) -> Finding | None:
    """Return the first decision by which a daemon explains an attempt, or None."""
    kind = found.kind if found else ""
    for question in questions(attempt):
        answers = evidence.reasons.get(question, ())
        if answers := [(x, each) for x, each in answers if not each.is_detail or each.kind == kind]:
            # The machine at which the packet ended knows best.
            node, reason = min(answers, key=lambda each: each[0] != question.path[-1])
            alike = [(name, each) for name, each in answers if each.cause == reason.cause]
            return finding_of(node, reason, [each.effect for _, each in alike if each.effect])
    return None


def finding_of(node: str, reason: Reason, effects: Sequence[str] = ()) -> Finding:
    """Return the finding for a reason that a machine gives."""
    return Finding(
        FindingKind.of(reason.kind),
        Depth.CONFIGURATION,
        reason.cause,
        with_commands(reason.remedy, reason.commands),
        Subject(*reason.subject) if reason.subject else Subject("Machine", node),
        effects=tuple(dict.fromkeys(effects)),
        node="" if reason.subject else node,
    )


def with_commands(remedy: str, commands: Sequence[Sequence[str]]) -> str:
    """Append the commands that a daemon reports to its remedy."""
    quoted = [
        suggest(*rest) if program == "podwire" else Command(program, tuple(rest))
        for program, *rest in commands
    ]
    return f"{remedy}: {' && '.join(map(str, quoted))}" if quoted else remedy
