"""Which containers a test's programs get."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.control.image_rules import (
    ImageRule,
    decode_rules,
    encode_rules,
    with_rules,
    workload_of,
)
from podwire.emulator.host.control.program_annotations import OutsideProgram, outside_program

DIGEST = "sha256:" + "a" * 64


def pod(image: str, **metadata: Any) -> dict[str, Any]:
    spec = {"containers": [{"name": "web", "image": image}]}
    return {"metadata": {"name": "p", "namespace": "team", **metadata}, "spec": spec}


def chosen(found: dict[str, Any], *rules: ImageRule) -> str:
    program = outside_program(with_rules(found, rules) or found, "web")
    return "" if program is None else program.rule


@pytest.mark.parametrize(
    ("wanted", "image", "matches"),
    [
        ("shop", "shop", True),
        ("shop", "localhost:5000/shop:v1", True),
        ("shop", f"example.com/acme/team/shop@{DIGEST}", True),
        ("shop", "workshop", False),
        ("shop", "shop/web", False),
        ("shop", "{{ IMAGE }}", False),
        ("acme/shop", "example.com/acme/shop:v1", True),
        ("acme/shop", "other/shop", False),
        ("example.com:443/acme/shop", "example.org/acme/shop:v9", True),
        ("shop:v1", f"shop:v1@{DIGEST}", True),
        ("shop:v1", "shop:v10", False),
        ("shop:latest", "shop", True),
        ("shop:latest", "shop:v1", False),
        (f"shop@{DIGEST}", f"shop:v1@{DIGEST}", True),
        (f"shop@{DIGEST}", "shop", False),
    ],
)
def test_an_image_matches_in_any_registry(wanted: str, image: str, matches: bool) -> None:
    assert chosen(pod(image), ImageRule("r", False, wanted)) == ("r" if matches else "")


def test_the_most_specific_rule_wins_in_any_order() -> None:
    rules = [
        ImageRule("any", False, "shop"),
        ImageRule("namespace", False, "shop", namespace="team"),
        ImageRule("path", False, "acme/shop"),
        ImageRule("tag", False, "shop:v1"),
        ImageRule("container", False, "shop", "web"),
        ImageRule("workload", False, "shop", "p/web"),
    ]
    others = [ImageRule("x", False, "shop", "q/web"), ImageRule("y", False, "shop:v1", "web", "b")]
    for count, rule in enumerate(rules, 1):
        for order in (rules[:count], rules[:count][::-1]):
            assert chosen(pod("acme/shop:v1"), *others, *order) == rule.name


def test_a_pod_follows_the_rules_and_keeps_its_other_annotations() -> None:
    rule = ImageRule("r", True, "shop")
    original = pod("shop", annotations={"team": "a"})
    marked = with_rules(original, decode_rules(encode_rules([rule])))
    assert outside_program(marked, "web") == OutsideProgram(is_host_program=True, rule="r")
    assert with_rules(marked, [rule]) is None
    assert with_rules(marked, []) == original
    with pytest.raises(UsageError, match="delete it"):
        decode_rules({"r": "[]"})


@pytest.mark.parametrize(
    ("kind", "owner"),
    [("ReplicaSet", "shop-5c7c"), ("Job", "shop-29451234"), ("Job", "shop"), ("DaemonSet", "shop")],
)
def test_a_pod_belongs_to_the_manifest_that_its_user_wrote(kind: str, owner: str) -> None:
    owners = [{"kind": kind, "name": owner, "controller": True}]
    found = pod("shop", ownerReferences=owners, labels={"pod-template-hash": "5c7c"})
    assert workload_of(found) == "shop"
