"""Which calls of a server are blamed for a failed request."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.calls import server_calls
from podwire.diagnosis.core.calls.server_calls import suspects_of, triggered

if TYPE_CHECKING:
    from collections.abc import Sequence


def call(result: str, delay_s: float = 0.0, **fields: Any) -> Any:
    defaults = {"protocol": "tcp", "address": "10.0.0.1", "port": 80, "question": ""}
    return defaults | {"host": "", "path": "", "result": result, "delay_s": delay_s} | fields


def query(name: str, result: str) -> Any:
    return call(result, protocol="udp", port=53, question=name)


def served(*during: Any, busy_s: float = 1.0, before: Sequence[Any] = ()) -> Any:
    periods = {"has_arrived": True, "idle_s": 1.0, "busy_s": busy_s}
    return periods | {"before": list(before), "during": list(during)}


@pytest.mark.parametrize(
    ("one", "busy_s", "is_suspect"),
    [
        (call("rejected"), 0.0, True),
        (call("error"), 0.0, True),
        (call("silent"), 0.0, True),
        (call("silent", protocol="udp"), 0.0, False),
        (call("silent", protocol="udp"), 0.5, True),
        (call("waiting", 0.5), 0.5, False),
        (call("waiting"), 0.5, True),
        (call("answered", 0.6), 1.1, False),
        (call("answered"), 1.1, True),
    ],
)
def test_a_call_is_suspect_if_it_failed_or_kept_the_server_waiting(
    one: Any, busy_s: float, is_suspect: bool
) -> None:
    assert bool(suspects_of(served(one, busy_s=busy_s))) is is_suspect


def test_the_last_call_is_the_first_suspect() -> None:
    calls = served(query("db", "error"), call("rejected", port=1), call("error", port=2))
    assert [suspect.call["port"] for suspect in suspects_of(calls)] == [2, 1, 53]


@pytest.mark.parametrize(
    ("queries", "names"),
    [
        ([query("db.a.svc.x", "error"), query("db.svc.x", "answered")], []),
        ([query("db.a.svc.x", "error"), query("db.svc.x", "error"), query("db", "error")], ["db"]),
        ([query("db.b.a.svc.x", "error"), query("db.b.svc.x", "error")], ["db.b"]),
        ([query("db.example", "error"), query("db.example", "error")], ["db.example."]),
        ([query("db.a.svc.x", "silent")], ["db"]),
        ([query("db.a.svc.x", "error")], ["db.a.svc.x."]),
    ],
)
def test_the_queries_of_a_search_list_are_one_lookup(queries: list[Any], names: list[str]) -> None:
    suspects = suspects_of(served(*queries))
    assert [server_calls.name_to_look_up(suspect, "a") for suspect in suspects] == names


@pytest.mark.parametrize(
    ("first", "second", "is_blamed"),
    [
        (served(call("silent")), served(call("silent", 0.01)), True),
        (served(call("silent", 0.7)), served(call("silent", 0.9)), True),
        (served(call("silent")), served(call("silent", address="10.0.0.2")), True),
        (served(call("silent")), served(), False),
        (served(call("silent")), served(call("silent", port=81)), False),
        (served(call("silent", 0.1)), served(call("silent", 0.6)), False),
        # A timer makes the same call.
        (served(call("silent", 0.5)), served(call("silent", 0.5), before=[call("silent")]), False),
        (served(call("silent")), served(call("silent", 0.01), before=[call("silent")]), True),
        (
            served(call("silent", 0.5)),
            served(call("silent", 0.5), before=[call("silent", address="10.0.0.2")]),
            True,
        ),
    ],
)
def test_a_call_is_blamed_if_it_follows_both_requests(
    first: Any, second: Any, is_blamed: bool
) -> None:
    assert bool(triggered(first, second)) is is_blamed


def test_a_server_that_responds_immediately_has_not_waited_for_a_silent_call() -> None:
    for busy_s, is_overtaken in ((0.0, True), (0.5, False)):
        calls = served(call("silent"), busy_s=busy_s)
        assert server_calls.is_overtaken(suspects_of(calls)[0], calls) is is_overtaken


@pytest.mark.parametrize(
    ("result", "reason", "is_icmp_error"),
    [
        ("refused", "netfilter_reject", True),
        ("unreachable", "", True),
        ("timeout", "netfilter_reject", True),
        ("timeout", "no_route", True),
        ("timeout", "netfilter_drop", False),
        ("refused", "no_socket", False),
    ],
)
def test_an_icmp_error_counts_even_if_the_rate_limit_withholds_it_from_the_probe(
    result: str, reason: str, is_icmp_error: bool
) -> None:
    assert server_calls.ends_with_icmp_error(result, ["", reason]) is is_icmp_error
