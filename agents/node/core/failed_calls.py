"""Derives a container's failed connections and lookups from its ``CallLog`` (pure).

A lookup is many queries: one for each search domain and type of address.  Most of them fail even if
the name resolves, so a lookup has failed only if all of them have.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.node.core.call_recorder import host_name_in
from podwire.emulator.net.addr import format_ip

if TYPE_CHECKING:
    from collections.abc import Container, Iterator, Sequence

    from podwire.emulator.host.control.container_activity import FailedCall
    from podwire.emulator.net.stack.sock.call_log import CallLog, CallRecord

# The queries that a resolver sends together are less than this apart.
_ROUND_S: Final = 0.5
# A, AAAA and SRV.
_TYPES: Final = (1, 28, 33)
# By response code; of the queries of one lookup, the first error in this order counts.
_ERRORS: Final = {None: "timeout", 0: "NODATA", 2: "SERVFAIL", 5: "REFUSED", 3: "NXDOMAIN"}


def failed_calls(log: CallLog, search: Sequence[str]) -> list[FailedCall]:
    """Return the calls that have failed the last time, newest first."""
    by_number = {}
    for target, record in log.records.items():
        if record.failures and not isinstance(target, bytes):
            call = by_number[record.number] = _described(record, log)
            call["address"], call["port"] = format_ip(target[0]), target[1]
    for name, queries, is_absolute in _lookups(log, search):
        if not all(query.failures for query in queries):
            continue
        latest = max(queries, key=lambda query: query.number)
        codes = {query.response_code for query in queries}
        call = by_number[latest.number] = _described(latest, log)
        call["name"] = name
        call["name_server"], call["is_absolute"] = latest.name_server, is_absolute
        call["error"] = next((_ERRORS[code] for code in _ERRORS if code in codes), "SERVFAIL")
        call["has_succeeded"] = any(query.has_succeeded for query in queries)
    return [by_number[number] for number in sorted(by_number, reverse=True)]


def _lookups(log: CallLog, search: Sequence[str]) -> Iterator[tuple[str, list[CallRecord], bool]]:
    """Yield each name, the queries of its latest lookup, and whether it was never searched."""
    by_question: dict[str, list[CallRecord]] = {}
    for target, record in log.records.items():
        if not isinstance(target, bytes) or int.from_bytes(target[-2:]) not in _TYPES:
            continue
        if question := host_name_in(target):
            by_question.setdefault(question, []).append(record)
    suffixes = [f".{domain.lower().rstrip('.')}" for domain in search]
    covered: set[str] = set()
    # A full name is also tried with the search domains, and its longest query shows that.
    for question in sorted(by_question, key=len, reverse=True):
        if question in covered:
            continue
        name = _without_search_domain(question, suffixes, by_question)
        candidates = [*(name + suffix for suffix in suffixes), name]
        covered.update(candidates)
        queries = [query for each in candidates for query in by_question.get(each, ())]
        # A lookup that gets no response ends early, so it leaves an older success in the log.
        latest = max(queries, key=lambda query: query.number)
        if latest.response_code is None:
            queries = [query for query in queries if latest.last_at - query.last_at < _ROUND_S]
        yield name, queries, not any(name + suffix in by_question for suffix in suffixes)


def _without_search_domain(question: str, suffixes: Sequence[str], asked: Container[str]) -> str:
    """Return the name behind a question; a search always includes the first domain."""
    for suffix in suffixes:
        name = question.removesuffix(suffix)
        if name != question and name + suffixes[0] in asked:
            return name
    return question


def _described(record: CallRecord, log: CallLog) -> FailedCall:
    now = log.clock()
    return {
        "name": "",
        "error": "",
        "address": "",
        "port": 0,
        "name_server": "",
        "is_absolute": False,
        "failures": record.failures,
        "failed_probes": record.failed_probes,
        "first_age_s": now - record.failing_since,
        "last_age_s": 0.0 if record.is_pending else now - record.last_at,
        "is_pending": record.is_pending,
        "has_succeeded": record.has_succeeded,
        "is_last": record.number == log.count,
        "is_shared": False,
    }
