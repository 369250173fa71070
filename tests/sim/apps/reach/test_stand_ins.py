"""Stand-ins for the rest of the cluster, in real runs of ``podwire.reach``."""

from __future__ import annotations

from typing import Any

import pytest

import podwire
from tests.support.reach.manifests import DNS, apps, deployment, node, obj, policy, service
from tests.support.reach.policy_edits import changed_pairs, every_pod, random_edit

WEB, DB = "shop/deployment/web", "shop/deployment/db"


def labeled(**labels: str) -> dict[str, Any]:
    return {"matchLabels": labels}


def test_a_diff_shows_absent_peers_and_leaves_the_answers_about_the_input_alone() -> None:
    common = [
        deployment("web", 80, labels={"tier": "x"}),
        deployment("db", 5432),
        service("web", 80),
        service("db", 5432),
        service("operated", 9090, "metrics"),
        policy("deny", "", ingress=[], egress=[DNS]),
        policy("operated", "operated", ingress=[{"from": apps("db")}]),
        policy("db-out", "db", egress=[{"to": apps("web", "operated")}]),
        policy("web", "web", ingress=[{"from": apps("db")}]),
    ]
    narrow = {"podSelector": labeled(app="web", tier="x")}
    backup = {"namespaceSelector": labeled(team="ops"), "podSelector": labeled(app="backup")}
    before = policy("db", "db", ingress=[{"from": [narrow, backup], "ports": [{"port": 5432}]}])
    after = policy("db", "db", ingress=[{"from": apps("web"), "ports": [{"port": 5432}]}])
    flows = [
        {"namespace": "shop", "from": "deployment/db", "to": "operated:9090", "expect": "blocked"},
        {"namespace": "shop", "from": "deployment/db", "to": "web:80", "expect": "open"},
    ]

    report = podwire.reach(*common, after, base=[*common, before], expect=flows)

    # The default-deny policy does not hide the wider peer.
    assert [str(row) for row in report.opened] == [
        f"shop/stand-in/app=web -> {DB}: TCP 5432",
        "shop/stand-in/app=web -> shop/service/db: TCP 5432",
    ]
    assert {row.source for row in report.closed} == {"{team=ops}/stand-in/app=backup"}
    assert all(row.has_stand_in for row in (*report.opened, *report.closed))
    assert "podwire" not in str(report)
    # The stand-in with the label app=web, which db also reaches, has not joined the Service.
    assert report.verdict(DB, "shop/service/web", 80) == "open"
    assert not any(
        row.target == "shop/service/web" and row.has_stand_in for row in report.connections
    )
    rows = {str(row): row.has_stand_in for row in report.connections}
    assert rows[f"{DB} -> shop/service/operated: TCP 9090"]
    assert report.verdict(DB, "shop/service/operated", 9090) == "blocked"
    assert [flow.ok for flow in report.flows] == [True, True]
    assert not set(report.stand_ins) & set(report.names)
    assert (report.findings, report.warnings) == ((), ())


def test_only_real_faults_of_services_are_findings() -> None:
    edge = {"namespaceSelector": labeled(**{"kubernetes.io/metadata.name": "edge"})}
    two_ports = [{"name": "a", "port": 80}, {"name": "b", "port": 9100}]
    report = podwire.reach(
        deployment("bystander"),
        # Correct: the client, or the server, is absent, or the pods talk only to each other.
        *(deployment("front", 80), service("front", 80)),
        policy("front", "front", ingress=[{"from": [edge]}]),
        service("operated", 9090),
        *(deployment("member", 2380), service("member", 2380)),
        policy("member", "member", ingress=[{"from": apps("member")}]),
        # Doubtful: one of two ports is closed.
        *(deployment("half", 80, 9100), service("half", 80, ports=two_ports)),
        policy("half", "half", ingress=[{"ports": [{"port": 80}]}]),
        # Faults.
        *(deployment("ledger", 80), service("accounts", 80, selector={"app": "legder"})),
        *(deployment("shut", 80), service("shut", 80), policy("shut", "shut", ingress=[])),
        *(deployment("cache", 80), service("cache", 80)),
        policy("cache", "cache", ingress=[{"from": apps("caller")}]),
        *(deployment("caller"), policy("caller", "caller", egress=[DNS])),
        *(deployment("queue", 80), service("queue", 80)),
        policy("queue", "queue", ingress=[{"from": apps("fornt")}]),
    )

    causes = {each.subject.removeprefix("shop/service/"): each.cause for each in report.findings}
    assert sorted(causes) == ["accounts", "cache", "queue", "shut"]
    assert "legder" in causes["accounts"]
    assert "shop/deployment/caller" in causes["cache"]
    assert "shop/deployment/front" in causes["queue"]
    assert not any("bystander" in cause or "DNS" in cause for cause in causes.values())
    assert any("shop/service/half on TCP 9100" in remark for remark in report.remarks)
    assert any("shop/service/operated selects no pod" in remark for remark in report.remarks)


def test_stand_ins_survive_an_outage_of_any_node_and_change_no_flow() -> None:
    flows = [{"namespace": "shop", "from": "deployment/web", "to": "gone:80", "expect": "blocked"}]
    master = node("one", "10.9.0.1", "a")
    master["metadata"]["labels"]["node-role.kubernetes.io/control-plane"] = ""

    report = podwire.reach(
        *(master, node("two", "10.9.0.2", "b"), service("gone", 80), service("web", 80)),
        deployment("web", 80, nodeName="two"),
        policy("web", "web", ingress=[{"from": apps("client")}]),
        without="zone=a",
        expect=flows,
    )

    # Cluster DNS fails with its node, but no connection to an address closes.
    assert {row.verdict for row in report.closed if row.has_stand_in} == {"by-address"}
    assert report.opened == ()
    assert "shop/stand-in/app=client" in report.stand_ins
    assert report.flows[0].ok


def test_changed_peers_of_other_kinds_of_policies_appear_in_the_diff() -> None:
    def policies(team: dict[str, Any], selector: str) -> list[dict[str, Any]]:
        deny = {"action": "Deny", "from": [{"namespaces": team}]}
        subject = {"pods": {"namespaceSelector": {}, "podSelector": labeled(app="web")}}
        admin = {"priority": 1, "subject": subject, "ingress": [deny]}
        allow = {"action": "Allow", "source": {"selector": selector}}
        account = {"action": "Allow", "source": {"serviceAccounts": {"names": ["backup"]}}}
        own = {"selector": "app == 'db'", "types": ["Ingress"], "ingress": [allow, account]}
        return [
            deployment("web"),
            deployment("db"),
            obj("policy.networking.k8s.io/v1alpha1", "AdminNetworkPolicy", "admin", spec=admin),
            obj("projectcalico.org/v3", "NetworkPolicy", "own", "shop", spec=own),
        ]

    report = podwire.reach(
        *policies(labeled(team="a", stage="test"), "role == 'x' || has(extra)"),
        base=policies(labeled(team="a"), "role == 'x'"),
    )

    assert {(row.source, row.target) for row in report.opened} == {
        ("{team=a}/stand-in/*", WEB),
        ("shop/stand-in/extra=*", DB),
    }
    assert f"shop/stand-in/account=backup -> {DB}: all ports" in map(str, report.connections)


@pytest.mark.thorough("[1-9]")
@pytest.mark.parametrize("number", range(10))
def test_a_random_edit_that_only_absent_pods_notice_appears_in_the_diff(number: int) -> None:
    for seed in range(number * 100, number * 100 + 100):
        edit = random_edit(seed)
        if not any(changed_pairs(edit, edit.pods)) and any(changed_pairs(edit, every_pod(80))):
            break
    else:
        pytest.fail("no edit of this kind was generated")

    report = podwire.reach(*edit.common, *edit.after, base=[*edit.common, *edit.before])

    assert report.opened or report.closed
    assert report.warnings == ()
