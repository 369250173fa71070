"""Whether a container fails because of a call, or only along with it."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Any

import pytest

from podwire.diagnosis.core.calls.necessity import is_needed
from podwire.diagnosis.core.services.activity import failed_calls, failing_container
from tests.support.diagnosis.calls import (
    CART,
    CRASHED,
    SHOP,
    calling,
    connection,
    initialized,
    lookup,
)
from tests.support.diagnosis.edits import owned, with_field
from tests.support.diagnosis.evidence import Fields, pod, service
from tests.support.diagnosis.servers import WEB_IP
from tests.support.diagnosis.services import NODE_0_IP, NODE_1_IP, web_pod

# It is ready, since it has no probe, but it does not listen unless a test says so.
RUNNING = initialized(SHOP)
STARTING = initialized(pod("shop", ready=False))
DB = service("db", port=5432, target_port=6432)


def needs(obj: Fields, call: Any, *other_calls: Any, **activity: Any) -> bool:
    return is_needed(call, obj, calling([call, *other_calls], obj, DB, **activity))


@pytest.mark.parametrize(
    ("line", "call", "limit_s"),
    [
        ("gave up on db", lookup("db.shop", is_last=False), 15),
        ("gave up on DB", connection(is_shared=True), 15),
        ("gave up on localhost:80", connection("127.0.0.1"), 15),
        ("Connection refused", connection(), 5),
        ("", connection(), 5),
        ("bad address", lookup(error="timeout"), 10),
    ],
)
def test_an_exit_must_follow_the_call_closely(line: str, call: Any, limit_s: int) -> None:
    activity = {"exit_age_s": 10, "last_line": line}
    assert needs(CRASHED, call | {"last_age_s": 10 + limit_s}, **activity)
    assert not needs(CRASHED, call | {"last_age_s": 11 + limit_s}, **activity)


@pytest.mark.parametrize(
    ("line", "call"),
    [
        ("invalid option --db-size", connection()),
        ("Connection refused", connection(is_last=False)),
        ("Connection refused", connection(is_shared=True)),
    ],
)
def test_the_last_words_must_be_about_the_call(line: str, call: Any) -> None:
    assert not needs(CRASHED, call, exit_age_s=1, last_line=line)


def test_a_listening_server_needs_only_the_call_that_accompanies_its_failed_probes() -> None:
    is_blamed = partial(needs, STARTING, listening={"shop": [80]})
    assert is_blamed(lookup(failed_probes=2))
    assert not is_blamed(lookup(failed_probes=1))
    assert is_blamed(lookup(failed_probes=2), lookup("metrics", failed_probes=1))
    assert not is_blamed(lookup(failed_probes=2), lookup("metrics", failed_probes=2))
    assert not needs(RUNNING, lookup(failed_probes=2), listening={"shop": [80]})


@pytest.mark.parametrize(
    ("call", "expected"),
    [
        (lookup(failures=3), True),
        (lookup(failures=2), False),
        (lookup(first_age_s=60, last_age_s=35), True),
        (lookup(first_age_s=60, last_age_s=36), False),
        (connection(failures=1, is_pending=True, first_age_s=5), True),
        (connection(failures=1, is_pending=True, first_age_s=4), False),
    ],
)
def test_a_running_container_must_still_repeat_or_await_the_call(call: Any, expected: bool) -> None:
    assert needs(RUNNING, call, last_line_age_s=500) == expected


def test_an_unrelated_log_line_counts_only_if_it_keeps_pace_with_the_call() -> None:
    # Twice the average pause, and the tolerance, are 15 s.
    call = lookup(failures=10, first_age_s=52, last_age_s=2)
    assert needs(RUNNING, call, last_line="retrying", last_line_age_s=15)
    assert not needs(RUNNING, call, last_line="migrating", last_line_age_s=16)


@pytest.mark.parametrize(
    ("other", "is_rival"),
    [
        (connection(port=81), True),
        (connection(port=81, failures=1), False),
        (connection(port=81, last_age_s=20), True),
        (connection(port=81, last_age_s=21), False),
        (connection(WEB_IP, failures=8), False),
        (connection(WEB_IP, failures=7), True),
    ],
)
def test_of_two_servers_that_keep_failing_neither_is_blamed(other: Any, is_rival: bool) -> None:
    assert needs(RUNNING, connection(failures=9, first_age_s=20), other) != is_rival


@pytest.mark.parametrize(
    ("call", "is_known"),
    [
        (lookup("db"), True),
        (lookup("metrics.example.com"), False),
        (lookup("metrics.example.com", has_succeeded=True), True),
        (connection(), True),
        (connection(NODE_1_IP), True),
        (connection("192.0.2.1"), False),
        (connection("127.0.0.1", 6432), True),
        (connection("127.0.0.1", 8126), False),
    ],
)
def test_a_starting_server_must_say_that_it_waits_for_an_unknown_target(
    call: Any, is_known: bool
) -> None:
    assert needs(STARTING, call) == is_known
    assert needs(STARTING, call, last_line="Waiting")
    assert needs(RUNNING, call)
    # An init container has no other work, even if a sidecar listens.
    assert needs(pod("shop", ready=False), call, listening={"shop": [80]})


@pytest.mark.parametrize("field", ["containers", "initContainers"])
def test_localhost_may_mean_a_sidecar(field: str) -> None:
    containers = [*STARTING["spec"].get(field, ()), {"name": "proxy"}]
    assert needs(with_field(STARTING, f"spec.{field}", containers), connection("127.0.0.1", 8126))


def test_a_call_is_optional_if_a_replica_serves_although_it_never_worked_there() -> None:
    def is_blamed(replica: Fields, its_call: Any, ports: tuple[int, ...] = (80,)) -> bool:
        pods = owned(CRASHED), owned(web_pod()), replica
        evidence = calling([its_call], *pods, exit_age_s=1, listening={"cart": ports})
        return is_needed(lookup(), pods[0], evidence)

    assert not is_blamed(owned(CART), lookup())
    assert is_blamed(owned(CART), lookup(has_succeeded=True))
    assert is_blamed(owned(CART), lookup("metrics"))
    assert is_blamed(owned(CART), lookup(), ports=())
    assert is_blamed(CART, lookup())


def test_old_calls_and_those_of_a_probe_cannot_have_made_a_pod_fail() -> None:
    kept = [lookup(last_age_s=70), connection(failed_probes=1), connection("127.0.0.1")]
    own = [connection(ip, failed_probes=1) for ip in ("127.0.0.1", SHOP["status"]["podIP"])]
    evidence = calling([*kept, lookup(last_age_s=71), *own], CRASHED, exit_age_s=10)
    assert failed_calls(CRASHED, evidence) == kept

    unready = with_field(STARTING, "status.conditions.0.lastTransitionTime", "1970-01-01T00:01:00Z")
    evidence = replace(calling([kept[0], lookup(last_age_s=71)], unready), journal_time=70.0)
    assert failed_calls(unready, evidence) == [kept[0]]


def test_the_ports_of_a_sidecar_or_a_node_are_not_those_of_a_server() -> None:
    def fails(obj: Fields, **listening: list[int]) -> bool:
        return failing_container(obj, calling([], obj, listening=listening)) is not None

    sidecar = {"name": "proxy", "ports": [{"containerPort": 9000}]}
    server = pod("shop", ports=[{"containerPort": 80}], spec={"initContainers": [sidecar]})
    assert fails(server, shop=[9000])
    assert not fails(server, shop=[9000, 81])
    on_host = with_field(with_field(server, "spec.hostNetwork", True), "status.podIP", NODE_0_IP)
    assert fails(on_host, **{"node-0": [22]})
    assert not fails(on_host, **{"node-0": [22, 80]})
    # Of several containers, only those that declare a port are servers.
    assert not fails(pod("shop", spec={"containers": [{"name": "main"}, sidecar]}), shop=[9000])
