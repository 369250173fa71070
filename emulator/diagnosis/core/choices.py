"""Tells from the steps of repeated probes which choices remain untried, and which ones fail.

A Service chooses an endpoint for each connection, and a multipath route a next hop.  A
retransmission takes the same choices, so it overcomes a loss only if these can work.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.net.rule_text import parse_rule

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.emulator.diagnosis.core.exchanges import Probed

# A reply that is this much later than the fastest one answers a retransmission.
RETRANSMITTED_S: Final = 0.9
# With 30 % loss in one direction, all of them pass in less than one trace of a thousand.
LOSS_PROBES: Final = 20
# A path that loses half of its probes at random fails this often in a row in 1 of 4,000 traces.
CONFIRMATIONS: Final = 12
# The fewest probes with which an untried choice is sought.
MIN_ROUND: Final = 4


class Choice(NamedTuple):
    """The endpoint that an address, or the next hop that a machine, chose among ``options``."""

    chooser: str
    chosen: str
    # The addresses of the routed packet.
    flow: tuple[str, ...] = ()
    options: int = 0


class Summary(NamedTuple):
    """A working and a failing probe for each endpoint that has one, and the random losses."""

    probes: list[Probed]
    sent: int
    lost: list[Probed]
    # Of connections, the fraction that fails.
    share: float


def choices_of(probe: Probed) -> Iterator[Choice]:
    """Yield the choices that a probe and its reply met; of a full-size one, omit its ACK's."""
    exchange = probe.exchange
    directions = ("request",) if exchange.purpose == "full-size" else ("request", "reply")
    if exchange.endpoint != exchange.address:
        yield Choice(exchange.address, exchange.endpoint)
    for step in probe.handshake or exchange.steps:
        route, header = step["route"], step["outer"] or step["header"]
        if route and (hops := step.get("next_hops")) and step["direction"] in directions:
            flow = header["src"], header["dst"]
            yield Choice(step["node"], f"{route['via']} {route['device']}", flow, len(hops))


def links_of(probes: Iterable[Probed]) -> Iterator[tuple[str, str]]:
    """Yield the endpoint of each probe's address, and the next hop of each machine on its path."""
    for probe in probes:
        yield probe.exchange.address, probe.exchange.endpoint
        yield from (each[:2] for each in choices_of(probe))


def one_sided(probes: Sequence[Probed]) -> Iterator[tuple[str, str]]:
    """Yield each machine that can see only one direction of a connection, with that direction."""
    for endpoint in {each.exchange.endpoint for each in probes}:
        own = (e.handshake or e.exchange.steps for e in probes if e.exchange.endpoint == endpoint)
        paths = [{(step["node"], step["direction"]) for step in steps} for steps in own if steps]
        for node, direction in set().union(*paths):
            opposite = node, "reply" if direction == "request" else "request"
            if any(opposite not in each for each in paths):
                yield node, direction


def _persistent(probes: Sequence[Probed]) -> dict[int, frozenset[Choice] | None]:
    """Return the choices of the failed probes that no retransmission would save, by index.

    They are None where a rejection or a rule leaves no doubt.
    """
    taken = [frozenset(choices_of(each)) for each in probes]
    working = {own for own, each in zip(taken, probes, strict=True) if not each.exchange.failed}
    found: dict[int, frozenset[Choice] | None] = {}
    for index, each in enumerate(probes):
        if not each.exchange.failed:
            continue
        can_work = any(taken[index] <= other for other in working)
        drops = (step["rule"] for step in each.exchange.steps if step["event"] == "drop")
        rules = [rule["text"] for rule in drops if rule and not parse_rule(rule["text"]).is_random]
        # A retransmission keeps its source port, but can pass a rate limit.
        if each.answered or any(not can_work or "--sport" in text for text in rules):
            found[index] = None
        elif not can_work:
            found[index] = taken[index]
    return found


def is_failure_certain(probes: Sequence[Probed]) -> bool:
    """Whether the probes to an address show a failure that more of them would not change."""
    persistent = _persistent(probes)
    working = {*links_of(each for each in probes if not each.exchange.failed)}
    # Paths that differ elsewhere can share the link that fails.
    links = (link for at in persistent for link in {*links_of([probes[at]])} - working)
    counts = Counter((*persistent.values(), *links))
    return None in counts or max(counts.values(), default=0) >= CONFIRMATIONS


def further_probes(probes: Sequence[Probed], endpoints: int, *, is_decided: bool) -> int:
    """Return how many more probes an address needs; after a failure, only to count endpoints."""
    if not is_decided and _persistent(probes):
        return max(len(probes), LOSS_PROBES)
    made: dict[Choice, list[str]] = defaultdict(list)
    for each in probes:
        for choice in {*choices_of(each)}:
            made[choice._replace(chosen="")].append(choice.chosen)
    for chooser, chosen in made.items():
        # A fair choice among n misses one with the probability n / e^(count / n).  One that still
        # does is not made for each connection, as with a hash of only the addresses.
        n = chooser.options or endpoints
        if is_decided and chooser.flow:
            continue
        if len({*chosen}) < n and len(chosen) < n * (math.log(n) + 9):
            return max(sum(bool(each.exchange.steps) for each in probes), MIN_ROUND)
    return 0


def summarize(by_address: Sequence[Sequence[Probed]]) -> Summary:
    """Reduce the repeated probes to several addresses."""
    chosen: list[Probed] = []
    lost: list[Probed] = []
    sent, shares = 0, []
    for probes in by_address:
        persistent = _persistent(probes)
        failing = sorted((probes[at] for at in persistent), key=lambda each: not each.answered)
        others = [each for at, each in enumerate(probes) if at not in persistent]
        for endpoint in dict.fromkeys(each.exchange.endpoint for each in probes):
            own = [each for each in others if each.exchange.endpoint == endpoint]
            passed = [each for each in own if not each.exchange.failed]
            fastest = min(filter(None, (e.exchange.round_trip_s for e in passed)), default=0.0)
            lost += (each for each in own if not passed or _is_lost(each, fastest))
            if first := next((each for each in passed if not _is_lost(each, fastest)), None):
                # The first probe also waits for ARP.
                time = None if first.exchange.round_trip_s is None else fastest
                chosen.append(first._replace(exchange=replace(first.exchange, round_trip_s=time)))
            chosen += [each for each in failing if each.exchange.endpoint == endpoint][:1]
        sent += len(others)
        shares += [len(failing) / len(probes)] * len({each.exchange.endpoint for each in probes})
    return Summary(chosen, sent, lost, sum(shares) / len(shares))


def _is_lost(probe: Probed, fastest_s: float) -> bool:
    exchange = probe.exchange
    is_late = (exchange.round_trip_s or 0.0) > fastest_s + RETRANSMITTED_S
    return (exchange.failed or is_late) and probe.has_ended
