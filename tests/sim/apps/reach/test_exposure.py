"""A diff shows each way in which a Service is opened to the outside, or closed."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

import podwire
from tests.support.reach.manifests import deployment, service

if TYPE_CHECKING:
    from pathlib import Path

OFFICE = "198.51.100.0/24"
OTHERS = f"outside except {OFFICE}"
BALANCED = {"type": "LoadBalancer"}
ONLY_BALANCED = {**BALANCED, "allocateLoadBalancerNodePorts": False}
RESTRICTED = {"loadBalancerSourceRanges": [OFFICE]}
# The spec of each Service before and after it is opened.
CHANGES: dict[str, tuple[Any, Any]] = {
    "balanced": ({"type": "NodePort"}, BALANCED),
    "classed": ({}, {**ONLY_BALANCED, "loadBalancerClass": "example.com/other"}),
    "deleted": (BALANCED | RESTRICTED, BALANCED),
    "external": ({}, {"externalIPs": ["203.0.113.7"]}),
    "same": (BALANCED, {**BALANCED, "loadBalancerSourceRanges": ["0.0.0.0/0"]}),
    "widened": (
        ONLY_BALANCED | RESTRICTED,
        {**ONLY_BALANCED, "loadBalancerSourceRanges": ["0.0.0.0/0"]},
    ),
}
EXPECTED = [
    ("outside", "balanced", "load-balancer"),
    ("outside", "classed", "load-balancer"),
    ("outside", "external", "external-ip"),
    (OTHERS, "deleted", "load-balancer"),
    (OTHERS, "widened", "load-balancer"),
]


def state(*, is_open: bool) -> list[Any]:
    objects = [deployment("web", 80)]
    for name, specs in CHANGES.items():
        objects.append(service(name, 80, selector={"app": "web"}, **specs[is_open]))
    return objects


def summary(rows: Any) -> list[tuple[str, str, str]]:
    return [(row.source, row.target.rpartition("/")[2], row.via) for row in rows]


def test_each_closed_entrance_has_a_row_with_its_cause() -> None:
    report = podwire.reach(*state(is_open=False), base=state(is_open=True))

    assert (summary(report.closed), report.opened) == (EXPECTED, ())
    causes = [row.cause for row in report.closed]
    assert causes[0] == "shop/service/balanced has no load balancer"
    assert causes[2] == "shop/service/external has no external IPs"
    assert "loadBalancerSourceRanges" in causes[3]
    assert report.verdict("198.51.100.9", "shop/service/deleted", 80) == "open"
    assert report.verdict("192.0.2.9", "shop/service/deleted", 80) == "blocked"
    assert "240.0." not in json.dumps(report.to_json())


def test_each_opened_entrance_has_a_row() -> None:
    report = podwire.reach(*state(is_open=True), base=state(is_open=False))
    assert (summary(report.opened), report.closed) == (EXPECTED, ())


def test_the_annotation_equals_the_field() -> None:
    web = deployment("web", 80)
    annotated = service("web", 80, **BALANCED)
    key = "service.beta.kubernetes.io/load-balancer-source-ranges"
    annotated["metadata"]["annotations"] = {key: OFFICE}
    report = podwire.reach(web, annotated, base=[web, service("web", 80, **BALANCED, **RESTRICTED)])
    assert (report.opened, report.closed) == ((), ())


def test_an_empty_base_is_an_empty_cluster(tmp_path: Path) -> None:
    web, file = deployment("web", 80), tmp_path / "old.yaml"
    assert podwire.reach(web, base=tmp_path).opened
    file.write_text("# nothing\n---\n")
    assert podwire.reach(web, base=file).opened
    file.write_text("replicas: 3\n")
    with pytest.raises(podwire.UsageError, match="no workload"):
        podwire.reach(web, base=file)
