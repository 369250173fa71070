"""``podwire.reach`` with policies that it does not enforce: what stays known, and diffs."""

from __future__ import annotations

from typing import Any

import pytest

import podwire
from podwire.apps.reach.core.flows import Question
from podwire.apps.reach.core.ranges import NONE
from podwire.apps.reach.run import Request, run
from tests.support.reach.manifests import DNS, apps, deployment, obj, policy, random_set, service

WEB, API, DB = (f"shop/deployment/{each}" for each in ("web", "api", "db"))
SHOP = [
    deployment("web"),
    deployment("api", 8080),
    deployment("db", 5432),
    service("api", 80, 8080),
    service("db", 5432),
    policy("db", "db", ingress=[{"from": apps("api"), "ports": [{"port": 5432}]}]),
]
STRICT = obj(
    "security.istio.io/v1",
    "PeerAuthentication",
    "default",
    "istio-system",
    spec={"mtls": {"mode": "STRICT"}},
)


def cilium(app: str, **rules: Any) -> dict[str, Any]:
    spec = {"endpointSelector": {"matchLabels": {"app": app}}, **rules}
    return obj("cilium.io/v2", "CiliumNetworkPolicy", app, "shop", spec=spec)


def to_port(port: int, protocol: str = "TCP") -> list[dict[str, Any]]:
    return [{"toPorts": [{"ports": [{"port": str(port), "protocol": protocol}]}]}]


def flow(source: str, target: str, expect: str, protocol: str = "tcp") -> dict[str, str]:
    return {"from": source, "to": target, "expect": expect, "protocol": protocol}


def test_a_mesh_hides_neither_drops_nor_their_findings_and_changes() -> None:
    changes = [
        policy("api", "api", egress=[]),
        policy("db", "db", ingress=[{"from": apps("web"), "ports": [{"port": 5432}]}]),
    ]
    flows = [
        flow(API, f"{DB}:5432", "blocked"),
        flow(WEB, f"{DB}:22", "blocked"),
        flow(WEB, f"{API}:8080", "open", "udp"),
        flow(WEB, "shop/service/db:5432", "not-blocked"),
        flow(WEB, "dbs.example:5432", "not-blocked"),
    ]

    report = podwire.reach(*SHOP, STRICT, *changes, base=[*SHOP, STRICT], expect=flows)

    assert [(each.verdict, each.ok) for each in report.flows] == [
        ("blocked", True),
        ("blocked", True),
        ("open", True),
        ("unknown", True),
        ("unknown", False),
    ]
    assert "NetworkPolicy shop/api" in report.flows[0].cause
    assert "PeerAuthentication istio-system/default" in report.flows[3].cause
    [closed] = [row for row in report.closed if (row.source, row.target) == (API, DB)]
    assert closed.ports == {"tcp": [(5432, 5432)]}
    assert "NetworkPolicy shop/api" in closed.cause
    assert ("dns", API) in [(each.kind, each.subject) for each in report.findings if each.is_new]
    assert list(map(str, report.uncertain)) == [
        f"{WEB} -> {DB}: TCP 5432",
        f"{WEB} -> shop/service/db: TCP 5432",
    ]
    assert (report.opened, report.policy_changes) == ((), ())
    assert report.verdict(WEB, "198.51.100.7", 443) == "open"


def test_an_allow_rule_matters_only_for_its_end_and_its_ports() -> None:
    isolated = policy("web", "web", egress=[])
    allows = cilium("web", egress=[*to_port(5432), *to_port(8080), *to_port(53, "UDP")])
    flows = [
        flow(WEB, "shop/service/api:80", "not-blocked"),
        flow(WEB, f"{API}:22", "blocked"),
        flow(WEB, f"{DB}:5432", "blocked"),
        flow(WEB, "shop/service/db:5432", "blocked"),
        flow(API, f"{WEB}:80", "open"),
    ]

    report = podwire.reach(*SHOP, isolated, allows, expect=flows)

    verdicts = ["unknown", "blocked", "blocked", "blocked", "open"]
    assert [each.verdict for each in report.flows] == verdicts
    assert report.flows[2].cause == f"the ingress policies of {DB} do not allow TCP 5432"
    assert [
        report.verdict(WEB, "shop/service/api", 80),
        report.verdict(WEB, API, 22),
        report.verdict(WEB, DB, 5432),
        report.verdict(WEB, "shop/service/db", 5432),
        report.verdict(API, WEB, 80),
    ] == verdicts
    assert (report.findings, report.exit_code) == ((), 0)


def test_only_a_change_gives_a_diff_an_exit_code() -> None:
    before = [*SHOP, STRICT, cilium("db", ingress=to_port(5432))]
    after = [*before, cilium("db", ingress=to_port(5433))]

    assert podwire.reach(*before, base=before).exit_code == 0
    report = podwire.reach(*after, base=before)

    title = "CiliumNetworkPolicy shop/db"
    assert report.policy_changes == (podwire.PolicyChange(title, "edited", (DB,)),)
    assert report.exit_code == 2
    assert report.to_json()["policy_changes"][0]["workloads"] == [DB]
    for text in (str(report), report.markdown()):
        assert f"{title} was edited; it may select {DB}" in text


@pytest.mark.thorough("same*", "opened", "closed-external", "unrelated")
@pytest.mark.parametrize(
    ("change", "target", "code"),
    [
        ([], "db:5432", 0),
        ([], "db.example.com:5432", 0),
        ([cilium("api", egress=to_port(1))], "db:5432", 0),
        ([cilium("db", ingress=to_port(5432) * 2)], "db:5432", 2),
        ([policy("db", "db", ingress=[{}])], "db:5432", 2),
        ([policy("web", "web", egress=[DNS])], "db:5432", 1),
        ([policy("web", "web", egress=[DNS])], "db.example.com:5432", 2),
    ],
    ids=["same", "same-external", "unrelated", "edited", "opened", "closed", "closed-external"],
)
def test_a_single_flow_differs_only_if_its_reasons_do(
    change: list[dict[str, Any]], target: str, code: int
) -> None:
    before = [*SHOP, cilium("db", ingress=to_port(5432))]
    question = Question("shop", "deployment/web", target, "tcp")
    request = Request([*before, *change], before, questions=[question], surveys=False)

    report = run(request, lambda _: None)

    assert (report.flows[0].before, report.exit_code) == ("unknown", code)


def test_a_changed_rule_that_no_probe_reaches_is_reported() -> None:
    before = [*SHOP, policy("api", "api", egress=[]), cilium("api", egress=[{"toEndpoints": [{}]}])]
    moved = policy("db", "db", ingress=[{"from": apps("api"), "ports": [{"port": 5433}]}])

    report = podwire.reach(*before, moved, base=before)

    assert f"{API} -> {DB}: TCP 5433" in map(str, report.uncertain)
    # The ingress policy closes the former port, whatever Cilium allows.
    assert report.verdict(API, DB, 5432) == "blocked"
    assert (API, DB) in {(row.source, row.target) for row in report.closed}


def test_in_ambient_mode_the_tunnel_decides() -> None:
    namespace = obj("v1", "Namespace", "shop", labels={"istio.io/dataplane-mode": "ambient"})
    tunnel = policy("api", "api", ingress=[{"from": apps("web"), "ports": [{"port": 15008}]}])
    pairs = [(WEB, API, 8080), (API, DB, 5432), (WEB, DB, 5432), (API, WEB, 80)]
    flows = [flow(source, f"{target}:{port}", "open") for source, target, port in pairs]

    report = podwire.reach(*SHOP, namespace, tunnel, expect=flows)

    verdicts = ["unknown", "unknown", "blocked", "open"]
    assert [report.verdict(*pair) for pair in pairs] == verdicts
    assert [each.verdict for each in report.flows] == verdicts


@pytest.mark.thorough("1", "2", "3")
@pytest.mark.parametrize("seed", range(4))
def test_policies_that_only_restrict_leave_blocked_connections_blocked(seed: int) -> None:
    drops = {"appliedTo": [{"podSelector": {}}], "egress": [{"action": "Drop"}]}
    denies = {"endpointSelector": {}, "ingressDeny": [{"fromEntities": ["world"]}]}
    restricting = [
        STRICT,
        obj("crd.antrea.io/v1beta1", "NetworkPolicy", "drop", "red", spec=drops),
        obj("cilium.io/v2", "CiliumNetworkPolicy", "deny", "green", spec=denies),
        obj("k8s.ovn.org/v1", "EgressFirewall", "default", "blue", spec={}),
    ]

    def not_blocked(*objects: dict[str, Any]) -> dict[tuple[str, str], Any]:
        ports: dict[tuple[str, str], Any] = {}
        for row in podwire.reach(*objects).connections:
            if "outside" not in row.source + row.target:
                pair = row.source, row.target
                ports[pair] = ports.get(pair, NONE) | row.numbers
        return ports

    assert not_blocked(*random_set(seed), *restricting) == not_blocked(*random_set(seed))
