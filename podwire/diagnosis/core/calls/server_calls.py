"""Decides which calls of a server belong to the request of a trace, and may have made it fail.

A server also makes calls for other clients, and so do timers and other programs in its pod.  Some
of those may fail at the same time.  A call is therefore blamed only after an experiment: the
request is sent twice, each time after an idle period.  A call that the request *triggers* occurs
both times, equally long after the request.  If the server also makes that call when it is idle, it
must follow the request so closely that chance is no explanation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.model.groups import by_key, partition

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.host.control.server_calls import Served, ServerCall

# A server that responds sooner has not waited for a call that is still pending.
MIN_WAIT_S: Final = 0.02
# A server that takes this long may wait for the rest of a response whose start has arrived.
STALLED_S: Final = 0.9
# By how much the delays of a triggered call may differ: a constant, and a share of the delay.
DELAY_TOLERANCE_S: Final = 0.15
DELAY_TOLERANCE_SHARE: Final = 0.1
# The highest accepted probability that an unrelated call follows one request as closely.
MAX_CHANCE: Final = 0.05
# The drops that a machine reports to the sender, as often as its rate limit for ICMP allows.
_REPORTED_DROPS: Final = ("netfilter_reject", "no_route", "unreachable", "prohibited")


class Suspect(NamedTuple):
    """A call that did not end well; for a lookup, ``name`` is what the program has asked for."""

    call: ServerCall
    name: str = ""

    @property
    def purpose(self) -> tuple[str, int, str]:
        """What is equal in two calls for the same thing; a proxy rotates among addresses."""
        return _purpose(self.call)


def _purpose(call: ServerCall) -> tuple[str, int, str]:
    return call["protocol"], call["port"], call["question"].partition(".")[0]


def suspects_of(served: Served) -> list[Suspect]:
    """Return the calls that can have made a request fail, the last one first."""
    queried, others = partition(served["during"], lambda call: call["question"])
    suspects = [Suspect(call) for call in others if _is_suspect(call, served)]
    lookups = by_key((_purpose(call), call) for call in queried)
    for queries in lookups.values():
        # The names of the search list fail before the right one, and so does the query for AAAA.
        if all(query["result"] != "answered" for query in queries):
            suspects.append(Suspect(queries[0], _name_of(queries)))
    order = {id(call): index for index, call in enumerate(served["during"])}
    return sorted(suspects, key=lambda suspect: order[id(suspect.call)], reverse=True)


def _is_suspect(call: ServerCall, served: Served) -> bool:
    waited_s = served["busy_s"] - call["delay_s"]
    if call["result"] == "answered":
        return waited_s >= STALLED_S
    if call["result"] == "waiting":
        return waited_s >= MIN_WAIT_S
    # A silent call may have been ended by an ICMP error, so the probes decide.
    return call["protocol"] == "tcp" or waited_s >= MIN_WAIT_S


def _name_of(queries: Sequence[ServerCall]) -> str:
    """Return the name behind the queries of a lookup; it is absolute without a search list."""
    names = {query["question"] for query in queries}
    shortest = min(names, key=len)
    if len(names) == 1:
        return f"{shortest}."
    while "." in shortest and not all(f"{name}.".startswith(f"{shortest}.") for name in names):
        shortest = shortest.rpartition(".")[0]
    return shortest


def name_to_look_up(suspect: Suspect, namespace: str) -> str:
    """Return the name of a pod's lookup; one without a response ends at its first search domain."""
    name, has_domain, _ = suspect.name.rpartition(f".{namespace}.svc.")
    return name if has_domain and suspect.call["result"] == "silent" else suspect.name


def triggered(first: Served, second: Served) -> list[Suspect]:
    """Return the suspects of two failed requests that the requests have caused."""
    earlier = suspects_of(first)
    found: dict[object, Suspect] = {}
    for suspect in suspects_of(second):
        for other in earlier:
            if other.purpose == suspect.purpose and _is_triggered(suspect, other, (first, second)):
                for each in (suspect, other):
                    found.setdefault((each.call["address"], each.purpose), each)
    return list(found.values())


def _is_triggered(one: Suspect, other: Suspect, rounds: Sequence[Served]) -> bool:
    shorter_s, longer_s = sorted((one.call["delay_s"], other.call["delay_s"]))
    if longer_s - shorter_s > DELAY_TOLERANCE_S + DELAY_TOLERANCE_SHARE * shorter_s:
        return False
    addresses = one.call["address"], other.call["address"]
    unprompted = 0
    for served in rounds:
        for call in served["before"]:
            if _purpose(call) == one.purpose and call["address"] in addresses:
                unprompted += 1
    idle_s = sum(served["idle_s"] for served in rounds)
    return unprompted * longer_s <= MAX_CHANCE * idle_s


def is_overtaken(suspect: Suspect, served: Served) -> bool:
    """Return whether the server responded without waiting for a call that got no reply."""
    waited_s = served["busy_s"] - suspect.call["delay_s"]
    return suspect.call["result"] == "silent" and waited_s < MIN_WAIT_S


def ends_with_icmp_error(result: str, drop_reasons: Sequence[str]) -> bool:
    """Return whether a call gets an ICMP error, judging by a failed probe of the same target.

    The probe itself may time out, because the server's calls have used up the rate limit.
    """
    if "no_socket" in drop_reasons:
        return False
    is_reported = any(reason in _REPORTED_DROPS for reason in drop_reasons)
    return is_reported or result in ("refused", "unreachable")


def connections_of(served: Served) -> list[ServerCall]:
    """Return one TCP call to each address and port that the server used for a request."""
    calls: dict[tuple[str, int], ServerCall] = {}
    for call in served["during"]:
        if call["protocol"] == "tcp":
            calls.setdefault((call["address"], call["port"]), call)
    return list(calls.values())
