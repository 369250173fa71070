"""Decides from repeated probes whether a path is broken or only lossy, and when to stop probing.

Two connections to one address can take different paths, because a Service chooses an endpoint for
each connection, and a multipath route chooses a next hop.  The steps of a probe show these choices.
A retransmission belongs to the same connection and meets the same choices, so it only helps if they
can work.  Take four probes to a Service with the endpoints A and B::

    probe   endpoint   result
    1       A          ok
    2       A          lost     a random loss: A works, so a client's retransmission would pass
    3       B          lost     a persistent failure: no probe with this choice has worked
    4       B          lost     the same

After each round of probes, the prober calls ``is_failure_certain`` to learn whether B has failed
too often for bad luck, and ``further_probes`` to learn whether a choice remains untried.  At the
end, ``summarize`` keeps probes 1 and 3 for the report, and counts probe 2 as a loss.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.groups import by_key
from podwire.emulator.net.rule_text import parse_rule

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.diagnosis.core.packets.exchanges import Probed
    from podwire.emulator.host.control.node_messages import Step

# A reply that is this much later than the fastest one answers a retransmission.
RETRANSMITTED_S: Final = 0.9
# With 30 % loss in one direction, this many probes all pass in less than one trace of a thousand.
LOSS_PROBES: Final = 20
# A path that loses half of its probes at random fails this often in a row in 1 of 4,000 traces.
CONFIRMATIONS: Final = 12
# The fewest probes in a round that looks for an untried choice.
MIN_ROUND: Final = 4
# The search for an untried choice misses one with a probability of e^-9, or 1 in 8,000.
_MISS_EXPONENT: Final = 9


class Choice(NamedTuple):
    """The endpoint that a Service's address chose, or the next hop that a machine chose."""

    chooser: str
    chosen: str
    # Only of a next hop: the addresses of the routed packet, and the route's number of next hops.
    flow: tuple[str, ...] = ()
    options: int = 0


class Summary(NamedTuple):
    """The result of all probes of a trace."""

    # For each endpoint, one probe that worked and one that failed persistently, if there is one.
    probes: list[Probed]
    # The number of probes that did not fail persistently, and the random losses among them.
    sent: int
    lost: list[Probed]
    # The fraction of connections that fail persistently.
    share: float


class _Failure(NamedTuple):
    """A failed probe that no retransmission would have saved."""

    probe: Probed
    choices: frozenset[Choice]
    # True if a rejection or a rule shows that it was not a random loss.
    is_certain: bool


def choices_of(probe: Probed) -> Iterator[Choice]:
    """Yield the choices that a probe and its reply met; of a full-size probe, omit the ACK's."""
    exchange = probe.exchange
    if exchange.endpoint != exchange.address:
        yield Choice(exchange.address, exchange.endpoint)
    directions = ("request",) if exchange.purpose == "full-size" else ("request", "reply")
    for step in _path_of(probe):
        route, next_hops = step["route"], step["next_hops"]
        if route and next_hops and step["direction"] in directions:
            # A tunnelled packet is routed by its outer header.
            header = step["outer"] or step["header"]
            yield Choice(
                chooser=step["node"],
                chosen=f"{route['via']} {route['device']}",
                flow=(header["src"], header["dst"]),
                options=len(next_hops),
            )


def _path_of(probe: Probed) -> Sequence[Step]:
    """Return the steps that show a probe's path; those of an HTTP request are in its handshake."""
    return probe.handshake or probe.exchange.steps


def links_of(probes: Iterable[Probed]) -> Iterator[tuple[str, str]]:
    """Yield each probe's address with its endpoint, and each machine with the next hop it chose."""
    for probe in probes:
        yield probe.exchange.address, probe.exchange.endpoint
        for choice in choices_of(probe):
            yield choice.chooser, choice.chosen


def has_untried_alternative(probes: Iterable[Probed], known: Iterable[tuple[str, str]]) -> bool:
    """Return whether the probes met a chooser, but not all of its ``known`` links."""
    met = set(links_of(probes))
    choosers = {chooser for chooser, _ in met}
    return any(chooser in choosers for chooser, _ in set(known) - met)


def one_sided(probes: Sequence[Probed]) -> Iterator[tuple[str, str]]:
    """Yield each machine that can see only one direction of a connection, with that direction.

    Requests and replies choose their next hops independently.  So it is enough that a machine saw
    one direction of any probe, and missed the other direction of any probe with the same ends.
    These are the endpoint and the machines that translated the address, which replies pass too.
    """
    paths_by_ends: dict[object, list[set[tuple[str, str]]]] = defaultdict(list)
    for probe in probes:
        steps = _path_of(probe)
        translators = frozenset(step["node"] for step in steps if step["event"] == "dnat")
        if path := {(step["node"], step["direction"]) for step in steps}:
            paths_by_ends[probe.exchange.endpoint, translators].append(path)
    for paths in paths_by_ends.values():
        for node, direction in set().union(*paths):
            opposite = "reply" if direction == "request" else "request"
            if any((node, opposite) not in path for path in paths):
                yield node, direction


def _by_endpoint(probes: Iterable[Probed]) -> dict[str, list[Probed]]:
    return by_key((probe.exchange.endpoint, probe) for probe in probes)


def _successful(probes: Iterable[Probed]) -> list[Probed]:
    return [probe for probe in probes if not probe.exchange.failed]


def _persistent_failures(probes: Sequence[Probed]) -> dict[int, _Failure]:
    """Return the failures that no retransmission would overcome, by the index of their probe."""
    working_choices = {frozenset(choices_of(probe)) for probe in _successful(probes)}
    failures = {}
    for index, probe in enumerate(probes):
        if not probe.exchange.failed:
            continue
        # A lost probe has met only the choices up to its loss, so a subset is enough.
        choices = frozenset(choices_of(probe))
        can_work = any(choices <= working for working in working_choices)
        # A failed probe that was answered got a reset or an ICMP error.
        is_certain = probe.answered or _is_blocked_by_rule(probe, can_work=can_work)
        if is_certain or not can_work:
            failures[index] = _Failure(probe, choices, is_certain)
    return failures


def _is_blocked_by_rule(probe: Probed, *, can_work: bool) -> bool:
    """Return whether a rule dropped a probe, and would also drop its retransmissions."""
    for step in probe.exchange.steps:
        rule = step["rule"]
        if step["event"] != "drop" or not rule or parse_rule(rule["text"]).is_random:
            continue
        # A rule that let other probes pass may be a rate limit, which a retransmission can pass
        # too.  But a retransmission keeps its source port.
        if not can_work or "--sport" in rule["text"]:
            return True
    return False


def is_failure_certain(probes: Sequence[Probed]) -> bool:
    """Return whether the probes to an address show a failure that more probes would not change."""
    working_links = set(links_of(_successful(probes)))
    failure_counts: Counter[object] = Counter()
    for failure in _persistent_failures(probes).values():
        if failure.is_certain:
            return True
        failure_counts[failure.choices] += 1
        # Paths that differ elsewhere can share the link that fails.
        failure_counts.update(set(links_of([failure.probe])) - working_links)
    return any(count >= CONFIRMATIONS for count in failure_counts.values())


def further_probes(probes: Sequence[Probed], endpoints: int, *, is_decided: bool) -> int:
    """Return how many more probes to send to an address that has a number of ``endpoints``.

    Each round at least doubles the probes.  With ``is_decided``, the trace has already failed, so
    further probes only serve to find out which endpoints fail.
    """
    if not is_decided and _persistent_failures(probes):
        return max(len(probes), LOSS_PROBES)
    for chooser, outcomes in _outcomes_by_chooser(probes).items():
        is_route = bool(chooser.flow)
        if is_decided and is_route:
            continue
        if _has_untried_option(outcomes, options=chooser.options or endpoints):
            traced = [probe for probe in probes if probe.exchange.steps]
            return max(len(traced), MIN_ROUND)
    return 0


def _outcomes_by_chooser(probes: Sequence[Probed]) -> dict[Choice, list[str]]:
    """Return what was chosen each time, by the ``Choice`` with an empty ``chosen``."""
    outcomes: dict[Choice, list[str]] = defaultdict(list)
    for probe in probes:
        for choice in set(choices_of(probe)):
            outcomes[choice._replace(chosen="")].append(choice.chosen)
    return outcomes


def _has_untried_option(outcomes: Sequence[str], options: int) -> bool:
    """Return whether further probes can be expected to meet an option that is not an outcome yet.

    After k fair choices among n options, one is still missing with a probability of at most
    n / e^(k / n).  When that has become negligible, the choice is evidently not made for each
    connection, as with session affinity or a hash of only the addresses.
    """
    if len(set(outcomes)) >= options:
        return False
    return len(outcomes) < options * (math.log(options) + _MISS_EXPONENT)


def summarize(by_address: Sequence[Sequence[Probed]]) -> Summary:
    """Reduce the repeated probes to several addresses to a few examples and their statistics."""
    examples: list[Probed] = []
    lost: list[Probed] = []
    sent = 0
    # The failing fraction of each address, once for each of its endpoints.
    shares: list[float] = []
    for probes in by_address:
        failures = _persistent_failures(probes)
        failing = _by_endpoint(failure.probe for failure in failures.values())
        others = _by_endpoint(probe for index, probe in enumerate(probes) if index not in failures)
        for endpoint in _by_endpoint(probes):
            working_example, random_losses = _separate_losses(others.get(endpoint, []))
            lost += random_losses
            if working_example:
                examples.append(working_example)
            if endpoint in failing:
                # A rejection shows more than a timeout does.
                examples.append(max(failing[endpoint], key=lambda probe: probe.answered))
            shares.append(len(failures) / len(probes))
        sent += len(probes) - len(failures)
    return Summary(examples, sent, lost, share=sum(shares) / len(shares))


def _separate_losses(probes: Sequence[Probed]) -> tuple[Probed | None, list[Probed]]:
    """Return the first probe to an endpoint that passed without a loss, and the lost probes."""
    successful = _successful(probes)
    if not successful:
        return None, list(probes)
    round_trips = [probe.exchange.round_trip_s for probe in successful]
    fastest_s = min(filter(None, round_trips), default=0.0)
    lost = [probe for probe in probes if _is_lost(probe, fastest_s)]
    for probe in successful:
        if not _is_lost(probe, fastest_s):
            return _with_round_trip(probe, fastest_s), lost
    return None, lost


def _is_lost(probe: Probed, fastest_s: float) -> bool:
    """Return whether a drop made a probe fail, or succeed only by a retransmission."""
    exchange = probe.exchange
    is_late = (exchange.round_trip_s or 0.0) > fastest_s + RETRANSMITTED_S
    return (exchange.failed or is_late) and probe.has_ended


def _with_round_trip(probe: Probed, round_trip_s: float) -> Probed:
    """Replace the round-trip time of a probe, because the first one also waits for ARP."""
    if probe.exchange.round_trip_s is None:
        return probe
    return probe._replace(exchange=replace(probe.exchange, round_trip_s=round_trip_s))
