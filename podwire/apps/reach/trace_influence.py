"""Decides whether the policies that Podwire does not enforce make a trace's verdict unknown.

A trace stops at the first drop, so it cannot show whether the target would also drop a packet that
has not left its source.  Two pods in doubt therefore get the same probes as in a survey.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Literal, NamedTuple

from podwire.apps.reach.core.ends import End, EndLocation, are_filtered, doubt_between
from podwire.apps.reach.core.influence import NO_PAIR_DOUBT
from podwire.apps.reach.core.matrix import Matrix
from podwire.apps.reach.core.ranges import Ranges, port_number, ports_text
from podwire.apps.reach.core.services import frontends
from podwire.apps.reach.outside import MACHINE
from podwire.apps.reach.survey import probe_matrix
from podwire.apps.reach.trace_verdicts import TraceVerdict, has_arrived, is_for_pods
from podwire.diagnosis.core.model.attempt import UNANSWERED
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.net.addr import parse_ip

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.apps.reach.lab import Lab
    from podwire.diagnosis.core.model.attempt import Attempt

# The policies that a cause names.
MAX_NAMED: Final = 3
# An outside host, whose packets reach a target's rules if those of the real source do not.
_OTHER_SOURCE: Final = parse_ip("198.51.100.1")


class _Hop(NamedTuple):
    """A packet of a flow; an end is None if it is a node or an outside host."""

    source: End | None
    target: End | None
    number: int
    # None if the packet was not sent, because the target's name did not resolve.
    has_arrived: bool | None


class _Outcome(NamedTuple):
    """The result of a hop in the real cluster."""

    verdict: Literal["open", "blocked", "unknown"]
    # If unknown: what the enforced policies of its ends do to it.
    evidence: str = ""
    # If blocked: the cause, unless the trace has shown a certain one.
    cause: str = ""


async def with_doubts(lab: Lab, attempt: Attempt, found: TraceVerdict) -> TraceVerdict:
    """Return the verdict for the real cluster, given the one ``found`` in the emulated cluster."""
    if found.verdict == "unknown" or not lab.has_doubts:
        return found
    source = _source(lab, attempt)
    doubtful_queries: dict[_Hop, str] = {}
    if attempt.lookup is not None and attempt.lookup.source == "dns":
        is_resolved = not attempt.lookup.error
        is_answered = attempt.lookup.error not in UNANSWERED
        queries = [_Hop(source, end, number, is_answered) for end, number in lab.dns_backends]
        doubtful_queries = _doubtful(await _outcomes(lab, queries))
        if not is_resolved and (is_answered or not doubtful_queries):
            return found
    outcomes = await _outcomes(lab, _connections(lab, attempt, source))
    # A connection that is blocked stays so, whether or not its name resolves.
    if outcomes and all(outcome.verdict == "blocked" for outcome in outcomes.values()):
        causes = [outcome.cause for outcome in outcomes.values() if outcome.cause]
        return found._replace(cause=causes[0]) if causes and found.cause else found
    if not outcomes and attempt.made_for("connect"):
        return found
    doubtful = _doubtful(outcomes) | doubtful_queries
    return _unknown(lab, doubtful, found) if doubtful else found


def _source(lab: Lab, attempt: Attempt) -> End | None:
    """Return the end of the client, if it is a pod."""
    if not attempt.client.pod or not attempt.client.ip:
        return None
    return _most_doubtful(lab.by_address[parse_ip(attempt.client.ip)])


def _most_doubtful(ends: Sequence[End]) -> End | None:
    """Choose among the ends at one address; the pods on a node's network share it."""
    return max(ends, key=lambda end: end.doubt, default=None)


def _connections(lab: Lab, attempt: Attempt, source: End | None) -> Iterator[_Hop]:
    """Yield the connections that were made, or that would follow a successful lookup."""
    connects = attempt.made_for("connect")
    protocol = "udp" if attempt.destination.protocol == "udp" else "tcp"
    for exchange in connects:
        address, port = parse_ip(exchange.receiver[0]), exchange.receiver[1]
        ends = [end for end in lab.by_address[address] if is_for_pods(attempt) or not end.is_host]
        # No policy can help a Service that has no endpoint.
        if ends or not lab.own_ranges.has(address):
            arrived = has_arrived(lab, attempt, exchange)
            yield _Hop(source, _most_doubtful(ends), port_number(protocol, port), arrived)
    destination = attempt.destination
    service = lab.evidence.get("Service", destination.name, destination.namespace)
    if connects or not service or destination.kind != "Service":
        return
    for frontend in frontends(service, lab.evidence, lab.by_address, []):
        if frontend.number == port_number(protocol, destination.port):
            for end, number in frontend.backends:
                yield _Hop(source, end, number, has_arrived=None)


async def _outcomes(lab: Lab, hops: Iterable[_Hop]) -> dict[_Hop, _Outcome]:
    return {hop: await _outcome(lab, hop) for hop in dict.fromkeys(hops)}


def _doubtful(outcomes: dict[_Hop, _Outcome]) -> dict[_Hop, str]:
    """Return the hops whose result is unknown, each with its evidence."""
    return {hop: each.evidence for hop, each in outcomes.items() if each.verdict == "unknown"}


async def _outcome(lab: Lab, hop: _Hop) -> _Outcome:
    source, target, number, arrived = hop
    doubt = doubt_between(source, target)
    needs_probes = doubt != NO_PAIR_DOUBT or arrived is None
    if needs_probes and source and target and are_filtered(source, target):
        return await _probed_outcome(lab, source, target, hop)
    may_arrive = arrived is not False
    if doubt.may_reverse(number, has_arrived=may_arrive):
        return _Outcome("unknown")
    return _Outcome("open" if may_arrive else "blocked")


async def _probed_outcome(lab: Lab, source: End, target: End, hop: _Hop) -> _Outcome:
    """Probe the source's egress and the target's ingress separately."""
    ends = list(dict.fromkeys((source, target)))
    if lab.add_outside(_OTHER_SOURCE):
        ends.append(End("", [EndLocation(MACHINE, _OTHER_SOURCE)], (_OTHER_SOURCE,)))
    matrix = Matrix(ends)
    await probe_matrix(lab, matrix, lambda _: None)
    [passage], [sides] = matrix.between(source, target), matrix.sides(source, target)
    doubt, number = doubt_between(source, target), hop.number
    if doubt.unknown(passage.open, sides.leaves, sides.enters).has(number):
        evidence = sides.leaves.has(number), sides.admitted.has(number), passage.open & doubt.tunnel
        return _Outcome("unknown", str(evidence))
    if passage.open.has(number):
        return _Outcome("open")
    is_dropped_at_source = not (sides.leaves | doubt.egress.may_allow).has(number)
    if hop.has_arrived is not None and (is_dropped_at_source or sides.leaves.has(number)):
        return _Outcome("blocked")
    direction, end = ("egress", source) if is_dropped_at_source else ("ingress", target)
    port = ports_text(Ranges.single(number))
    return _Outcome("blocked", cause=f"the {direction} policies of {end.name} do not allow {port}")


def _unknown(lab: Lab, doubtful: dict[_Hop, str], found: TraceVerdict) -> TraceVerdict:
    """Return an unknown verdict, with the policies that cause it and all that it depends on."""
    basis: set[tuple[str, str]] = {("", found.verdict)}
    causes = []
    for hop, evidence in doubtful.items():
        names = [end.name for end in (hop.source, hop.target) if end]
        basis.add(("", f"{names} {hop.number} {evidence}"))
        doubt = doubt_between(hop.source, hop.target)
        for end, influence in ((hop.source, doubt.egress), (hop.target, doubt.ingress)):
            if end is None or not (influence.may_deny | influence.may_allow).has(hop.number):
                continue
            titles = []
            for state in lab.policies_selecting(end):
                identities = [sorted(state.identities.get(name, ())) for name in names]
                basis.add((state.policy.title, f"{state.content} {identities}"))
                titles.append(state.policy.title)
            causes.append(
                f"a policy that Podwire does not enforce may select {end.name or 'cluster DNS'}: "
                f"{abridged(titles, MAX_NAMED)}"
            )
        if doubt.tunnel:
            causes.append(
                f"a mesh may carry this connection to {ports_text(doubt.tunnel)}, which the "
                "policies treat differently"
            )
    return TraceVerdict("unknown", causes[0], basis=frozenset(basis))
