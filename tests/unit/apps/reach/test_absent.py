"""The choice of stand-ins, and their rows in a report."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.apps.reach.absent.choice import choose
from podwire.apps.reach.absent.model import ANY_POD, Choice, namespace_in
from podwire.apps.reach.absent.population import MAX_STAND_INS
from podwire.apps.reach.absent.rows import reported, reported_changes, warnings_on
from podwire.apps.reach.core.report import Connection
from tests.support.reach.ends import tcp
from tests.support.reach.manifests import DNS, apps, deployment, obj, policy, service
from tests.support.reach.policy_edits import inputs_of

Object = dict[str, Any]
DB = deployment("db", 5432)


def chosen(*objects: Object, base: list[Object] | None = None) -> Choice:
    return choose(inputs_of(objects), None if base is None else inputs_of(base))


def names(*objects: Object, base: list[Object] | None = None) -> set[str]:
    """Return the stand-ins besides the one that every input gets."""
    return set(chosen(*objects, base=base).by_name) - {ANY_POD}


def admitting(*peers: Object, app: str = "db") -> Object:
    return policy(app, app, ingress=[{"from": list(peers)}])


def labeled(**labels: str) -> Object:
    return {"matchLabels": labels}


def test_only_a_peer_that_matches_nothing_gets_a_stand_in() -> None:
    edge = {"namespaceSelector": labeled(**{"kubernetes.io/metadata.name": "edge"})}
    ops = {"namespaceSelector": labeled(team="ops"), "podSelector": labeled(app="scan")}
    rules = admitting(*apps("web", "backup"), edge, ops), policy("dns", "", egress=[DNS])

    assert names(DB, deployment("web"), *rules) == {
        "shop/stand-in/app=backup",
        "edge/stand-in/*",
        "{team=ops}/stand-in/app=scan",
    }


def test_each_value_of_a_set_and_a_namespace_that_a_rule_singles_out_get_one() -> None:
    either = {"matchExpressions": [{"key": "app", "operator": "In", "values": ["db", "a", "b"]}]}

    assert names(DB, admitting({"podSelector": either}, {"podSelector": {}})) == {
        "shop/stand-in/app=a",
        "shop/stand-in/app=b",
        "shop/stand-in/*",
    }


def test_a_workload_that_comes_or_goes_with_its_policy_needs_no_stand_in() -> None:
    before = [DB, admitting(*apps("backup"))]
    web = [deployment("web", 80), service("web", 80), admitting(*apps("db"), app="web")]
    after = [DB, admitting(*apps("backup", "web")), *web]

    assert names(*after, base=before) == names(*before, base=after) == names(*before)


def test_a_changed_policy_for_absent_pods_gets_a_subject() -> None:
    before, after = admitting(*apps("db"), app="gone"), admitting(app="gone")

    assert names(DB, after, base=[DB, before]) == {"shop/selected-stand-in/app=gone"}
    assert names(DB, before, base=[DB, before]) == set()


def test_a_namespace_that_gains_a_label_gets_the_peers_that_ask_for_it() -> None:
    rule = admitting({"namespaceSelector": labeled(team="ops"), "podSelector": labeled(app="a")})
    before, after = (obj("v1", "Namespace", "tools", labels={"team": t}) for t in ("dev", "ops"))

    assert names(DB, rule, after, base=[DB, rule, before]) == {"tools/stand-in/app=a"}


@pytest.mark.parametrize(
    ("name", "selector", "port", "is_served"),
    [
        ("other", {"app": "legder"}, 1, False),
        ("other", {"ap": "ledger"}, 1, False),
        ("ledger", {"app": "books"}, 1, False),
        ("other", {"app": "ledger", "tier": "front"}, 80, False),
        ("other", {"app": "ledger", "tier": "front"}, 1, True),
        ("other", {"app": "operated"}, 1, True),
        ("ledger", {"app": "ledger", "role": "leader"}, 80, True),
    ],
)
def test_a_service_gets_a_backend_unless_it_narrowly_misses_a_workload(
    name: str, selector: dict[str, str], port: int, *, is_served: bool
) -> None:
    ledger = deployment("ledger", 80, labels={"tier": "back"})

    assert bool(chosen(ledger, service(name, port, selector=selector)).served) == is_served


def test_a_service_that_has_pods_on_one_side_gets_no_backend() -> None:
    moved = service("main", 1, selector={"app": "elsewhere"})

    assert not chosen(DB, moved, base=[DB, service("main", 1, selector={"app": "db"})]).served
    assert not chosen(service("db", 5432), base=[DB, service("db", 5432)]).served


def test_too_many_peers_give_a_warning() -> None:
    choice = chosen(DB, admitting(*apps(*(f"client-{n}" for n in range(MAX_STAND_INS)))))

    assert len(choice.stand_ins) == MAX_STAND_INS
    [warning] = warnings_on(choice, list(choice.by_name))
    assert f"more than {MAX_STAND_INS} stand-ins" in warning


def test_rows_need_an_end_in_the_input_and_a_diff_omits_those_that_any_pod_has() -> None:
    choice = chosen(DB, admitting(*apps("a", "b")))
    a, b, db = "shop/stand-in/app=a", "shop/stand-in/app=b", "shop/deployment/db"
    rows = [
        Connection(source, target, "open", tcp(port))
        for source, target, port in [(ANY_POD, db, 1), (a, db, 1), (b, db, 2), (a, b, 1)]
    ]

    assert [row.source for row in reported(rows, choice) if row.has_stand_in] == [ANY_POD, a, b]
    assert [row.source for row in reported_changes(rows, choice)] == [ANY_POD, b]


@pytest.mark.parametrize("namespace", ["shop", "*", "{example.com/team=ops}", "edge{team=ops}"])
def test_the_namespace_in_a_name_may_have_labels_with_slashes(namespace: str) -> None:
    assert namespace_in(f"{namespace}/stand-in/example.com/app=a") == namespace


@pytest.mark.parametrize("direction", ["ingress", "egress"])
def test_replacing_a_number_with_its_name_needs_no_stand_in(direction: str) -> None:
    pods = [deployment(app, {"name": "pg", "containerPort": 6432}) for app in ("api", "pool")]
    pods.append(deployment("db", {"name": "pg", "containerPort": 5432}))

    def allowing(port: int | str) -> Object:
        if direction == "ingress":
            return policy("p", "db", ingress=[{"from": apps("api"), "ports": [{"port": port}]}])
        return policy("p", "api", egress=[{"to": apps("db"), "ports": [{"port": port}]}])

    assert names(*pods, allowing("pg"), base=[*pods, allowing(5432)]) == set()


def test_a_stand_in_gets_an_invented_number_only_for_a_name_that_no_pod_declares() -> None:
    db = deployment("db", {"name": "pg", "containerPort": 5432})
    rule = {"to": apps("replica"), "ports": [{"port": "pg"}, {"port": "admin"}]}
    replica = chosen(db, policy("p", "db", egress=[rule])).by_name["shop/stand-in/app=replica"]

    assert replica.pod.named_ports == {("tcp", "pg"): 5432, ("tcp", "admin"): 61001}
