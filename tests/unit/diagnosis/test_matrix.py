"""The targets and the table of ``podwire trace --matrix``."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.diagnosis.core.probes.matrix import (
    Column,
    Matrix,
    columns,
    is_running,
    verdict,
)
from tests.support.diagnosis.evidence import cluster, endpoint, endpoint_slice, pod, service
from tests.support.diagnosis.services import CLUSTER_IP, port, slice_of, web_pod


@pytest.mark.parametrize(
    ("results", "expected"),
    [
        ([], "not-sent"),
        (["ok"], "ok"),
        (["ok", "ok"], "ok"),
        (["timeout", "ok"], "partial"),
        (["ok", "refused"], "partial"),
        (["refused", "timeout"], "refused"),
    ],
)
def test_a_target_is_ok_only_if_all_of_its_probes_are(results: list[str], expected: str) -> None:
    assert verdict(results) == expected


def test_only_a_running_pod_with_an_address_takes_part() -> None:
    assert is_running(pod("web", ready=False))
    assert not is_running(pod("web", ip=""))
    assert not is_running(pod("web", status={"phase": "Succeeded"}))
    assert not is_running({})


@pytest.mark.parametrize(("endpoints", "probes"), [(0, 1), (1, 1), (2, 12), (5, 30), (6, 32)])
def test_a_service_gets_six_probes_for_each_of_several_endpoints_up_to_a_limit(
    endpoints: int, probes: int
) -> None:
    web = service("web", ports=[port(80), port(53, protocol="UDP"), {"port": 443}])
    evidence = cluster(objects=[slice_of(*map(web_pod, range(endpoints)))])
    assert list(columns([web], [], evidence)) == [
        Column("service/web:80", [CLUSTER_IP] * probes, 80),
        Column("service/web:443", [CLUSTER_IP] * probes, 443),
    ]


def test_a_headless_service_is_probed_at_each_ready_endpoint() -> None:
    def addresses(*entries: dict[str, Any]) -> list[str]:
        evidence = cluster(objects=[endpoint_slice("web", entries)])
        (column,) = columns([service("web", ip="None")], [], evidence)
        return list(column.addresses)

    assert addresses(endpoint(web_pod(2)), endpoint(web_pod(1))) == ["10.244.1.1", "10.244.1.2"]
    assert addresses(endpoint(web_pod(1), ready=False, serving=True)) == []


def test_a_pod_is_probed_at_its_declared_and_targeted_tcp_ports_or_else_pinged() -> None:
    web = web_pod(1, ports=[{"containerPort": 9090}, {"containerPort": 53, "protocol": "UDP"}])
    slices = [
        slice_of(web_pod(3), web, ports=[{"port": 8080}, {"name": "without-number"}]),
        slice_of(web, ports=None),
        slice_of(web_pod(3), port=7000),
        endpoint_slice("empty") | {"endpoints": None},
    ]
    assert list(columns([], [web, web_pod(2)], cluster(objects=slices))) == [
        Column("pod/web-1:8080", ("10.244.1.1",), 8080),
        Column("pod/web-1:9090", ("10.244.1.1",), 9090),
        Column("pod/web-2", ("10.244.1.2",), 0),
    ]


def test_the_table_explains_only_the_marks_that_it_uses() -> None:
    results = {
        "pod/a": {"pod/web:80": "ok", "pod/db": "timeout"},
        "pod/long-name": {"pod/web:80": "not-sent", "pod/db": "refused"},
    }
    matrix = Matrix(tuple(results), ("pod/web:80", "pod/db"), results, ("UDP was not probed.",))
    assert matrix.ok is False
    assert str(matrix).splitlines() == [
        "FROM \\ TO      pod/web:80  pod/db",
        "pod/a          ✓           ✗",
        "pod/long-name  ?           R",
        "",
        "✓ ok   R refused   ✗ timeout   ? not-sent",
        "Note: UDP was not probed.",
        "'podwire trace FROM TO' names the cause of a failure.",
    ]


def test_a_table_wider_than_120_characters_numbers_its_targets() -> None:
    def table(*targets: str) -> list[str]:
        matrix = Matrix(("a",), targets, {"a": dict.fromkeys(targets, "ok")})
        assert matrix.ok is True
        return str(matrix).splitlines()

    # Each of the three columns is followed by two spaces.
    widest = "w" * (120 - len("FROM \\ TO") - len("db") - 3 * 2)
    assert table("db", widest) == [f"FROM \\ TO  db  {widest}", "a          ✓   ✓", "", "✓ ok"]
    assert table("db", f"{widest}w") == [
        "FROM \\ TO  1  2",
        "a          ✓  ✓",
        "",
        "  1  db",
        f"  2  {widest}w",
        "✓ ok",
    ]
