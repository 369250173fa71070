"""Policies that are not enforced, select no pod, or forget one IP version."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.policies.ineffective import (
    check_policies,
    explain_not_blocked,
    policy_notes,
)
from tests.support.diagnosis.evidence import Fields, api_object, pod
from tests.support.diagnosis.policies import (
    CALICO,
    WEAVE,
    block,
    calico_policy,
    calico_tier,
    pods,
    policy,
)
from tests.support.diagnosis.services import (
    CLUSTER_IP,
    NODE_0_IP,
    NODE_1_IP,
    POD_CLIENT,
    about,
    attempt,
    client_pod,
    cluster_with,
    dual_stack,
    finding,
    kind_of,
    probe,
    web_pod,
    workload,
)

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding

WEB_IP = "10.244.1.1"
FLANNEL: Fields = {"network": "flannel", "node_state": {}}
SHOW = "see: kubectl get networkpolicy guard -o yaml"
CILIUM = "CiliumNetworkPolicy.cilium.io"
SUCCESS = probe(CLUSTER_IP, 8000, "ok", to=(WEB_IP, 80))


def cluster(*objects: Fields, **fields: Any) -> Evidence:
    return cluster_with(client_pod(), web_pod(), *objects, **WEAVE | fields)


def unenforced(beginning: str) -> Finding:
    return finding(
        "policy-unenforced",
        "NetworkPolicy/guard",
        f"{beginning} the pod network flannel does not enforce policies",
        "Use Calico, Weave, or flannel or gossip with 'networkPolicies: true' in the cluster file",
    )


def selects_no_pod(detail: str, *, is_note: bool = False) -> Finding:
    return finding(
        "policy-selects-no-pod",
        "NetworkPolicy/guard",
        "NetworkPolicy guard selects no pod",
        f"Correct its podSelector if it is for running pods; {SHOW}",
        so=f"it has no effect: its podSelector is {detail}",
        is_note=is_note,
    )


def test_policies_have_no_effect_if_nodes_respond_and_none_enforces_them() -> None:
    one, two = cluster(policy(), **FLANNEL), cluster(policy(), policy("typo", "webb"), **FLANNEL)
    assert list(check_policies(one)) == [unenforced("NetworkPolicy guard has no effect, because")]
    assert list(check_policies(two)) == [
        unenforced("NetworkPolicies guard and typo have no effect, because")
    ]
    for evidence in (cluster(**FLANNEL), cluster(policy()), one.with_facts(nodes={})):
        assert list(check_policies(evidence)) == []


@pytest.mark.parametrize(
    ("names", "text"), [(["a"], "a (cilium.io) has"), (["a", "b"], "a and b (cilium.io) have")]
)
def test_the_policies_of_an_add_on_that_is_not_the_pod_network_have_no_effect(
    names: list[str], text: str
) -> None:
    objects = [api_object(CILIUM, name) for name in names]
    assert list(check_policies(cluster(*objects, network=""))) == [
        finding(
            "policy-unenforced",
            f"{CILIUM}/a",
            f"CiliumNetworkPolicy {text} no effect: enforcement of this kind is not emulated on "
            "this pod network.",
            "Use a NetworkPolicy of networking.k8s.io, or Calico and its own policies.",
        )
    ]
    assert list(check_policies(cluster(*objects, network_groups={"cilium.io"}))) == []
    assert list(check_policies(cluster().with_facts(objects={CILIUM: []}))) == []


def calico(*objects: Fields) -> Evidence:
    return cluster(*objects, **CALICO, network_groups={"crd.projectcalico.org"})


def test_the_pod_network_reports_the_problems_of_its_policies() -> None:
    (result,) = check_policies(calico(calico_policy("gone.guard", tier="gone")))
    assert (result.kind, result.is_note) == ("policy-tier-missing", False)
    assert result.subject == about("GlobalNetworkPolicy/gone.guard")


def test_a_policy_that_selects_no_pod_is_a_finding_if_it_misses_one_by_a_typo_and_else_a_note() -> (
    None
):
    assert list(check_policies(cluster(policy(app="webb")))) == [
        selects_no_pod("app=webb, and web-1 has app=web")
    ]
    assert list(check_policies(cluster(policy(app="db")))) == [
        selects_no_pod("app=db", is_note=True)
    ]
    others = [pod(f"other-{number}", ip="") for number in range(20)]
    (result,) = check_policies(cluster_with(*others, web_pod(), policy(app="webb"), **WEAVE))
    assert not result.is_note


def test_a_policy_may_select_the_future_pods_of_a_workload_or_of_an_empty_namespace() -> None:
    objects = policy(app="db"), workload("db", "CronJob"), policy("all", "", namespace="empty")
    assert list(check_policies(cluster(*objects))) == []


def family_findings(*policies: Fields, version: int = 6) -> list[Finding]:
    return list(check_policies(dual_stack(cluster(*policies), version)))


@pytest.mark.parametrize(
    ("direction", "preposition", "version", "allowed", "missing"),
    [("ingress", "from", 6, "0.0.0.0/0", "::/0"), ("egress", "to", 4, "::/0", "0.0.0.0/0")],
)
def test_in_dual_stack_a_rule_for_all_addresses_of_one_version_forgets_the_other(
    direction: str, preposition: str, version: int, allowed: str, missing: str
) -> None:
    rules = [{preposition: [pods(app="db"), block(f"{allowed[:-1]}8"), block(allowed)]}]
    spec: Any = {"ingress": [], "egress": [], direction: rules}
    guard = policy(**spec)
    other_version = 4 if version == 6 else 6
    assert family_findings(guard, version=version) == [
        finding(
            "policy-family",
            "NetworkPolicy/guard",
            f"NetworkPolicy guard allows {direction} {preposition} {allowed} but has no "
            f"IPv{version} ipBlock, and an IPv{other_version} ipBlock matches no IPv{version} "
            "address.",
            f"If that is not intended, add one for {missing}; {SHOW}",
        )
    ]
    assert family_findings(guard, version=other_version) == []
    assert list(check_policies(cluster(guard))) == []


@pytest.mark.parametrize(
    ("other_rule", "app", "is_forgotten"),
    [
        ({"from": [block("10.0.0.0/8"), block("fd00::/8")]}, "", False),
        ({}, "", False),
        ({"ports": [{"port": 80}]}, "", True),
        ({"from": [pods(app="client")]}, "", True),
        ({"from": [block("fd00::/8")]}, "web", True),
    ],
)
def test_a_version_is_not_forgotten_if_each_pod_has_a_block_of_it_or_allows_everything(
    other_rule: Fields, app: str, is_forgotten: bool
) -> None:
    everywhere = {"from": [block("0.0.0.0/0")]}
    guard = policy(app="", ingress=[everywhere], egress=[{"to": [block("::/0")]}])
    other = policy("other", app, ingress=[{"from": [block("10.0.0.0/8")]}, other_rule])
    assert len(family_findings(guard, other)) == is_forgotten


def test_an_allowed_version_in_one_direction_does_not_excuse_the_other_direction() -> None:
    both = [block("0.0.0.0/0"), block("::/0")]
    (result,) = family_findings(policy(ingress=[{"from": both}], egress=[{"to": both[:1]}]))
    assert "allows egress to" in result.cause


def test_a_successful_trace_names_the_unenforced_policies_that_would_drop_it() -> None:
    others = policy("outgoing", egress=[]), policy(namespace="shop")
    evidence = cluster(*others, policy(), **FLANNEL)
    assert explain_not_blocked(attempt(SUCCESS), evidence) == unenforced(
        "NetworkPolicy guard would drop TCP port 80 from client to web-1, but"
    )
    assert explain_not_blocked(attempt(SUCCESS, probe()), evidence) is None
    assert explain_not_blocked(attempt(SUCCESS), cluster(policy(ingress=[{}]), **FLANNEL)) is None
    assert explain_not_blocked(attempt(SUCCESS), cluster(policy())) is None


@pytest.mark.parametrize(
    ("source", "destination", "is_subject"),
    [
        (POD_CLIENT.ip, "10.244.0.2", True),
        (POD_CLIENT.ip, NODE_1_IP, True),
        (NODE_0_IP, WEB_IP, True),
        (POD_CLIENT.ip, NODE_0_IP, False),
        (NODE_1_IP, WEB_IP, False),
        (POD_CLIENT.ip, POD_CLIENT.ip, False),
        (NODE_0_IP, NODE_1_IP, False),
    ],
)
def test_policies_do_not_apply_between_a_pod_and_itself_or_its_node(
    source: str, destination: str, is_subject: bool
) -> None:
    neighbor = pod("neighbor", ip="10.244.0.2")
    evidence = cluster(neighbor, policy(app="", ingress=[], egress=[]), **FLANNEL)
    exempt = probe(source, 80, "ok")
    traced = attempt(exempt, probe(destination, 80, "ok"), client=POD_CLIENT._replace(ip=source))
    assert (explain_not_blocked(traced, evidence) is not None) is is_subject


def test_a_successful_trace_names_a_policy_that_selects_no_pod_but_seems_meant_for_it() -> None:
    def result(*policies: Fields) -> Finding | None:
        return explain_not_blocked(attempt(SUCCESS), cluster(pod("db"), *policies))

    only_admins = [{"from": [pods(app="admin")]}]
    assert result(
        policy("outgoing", "gone", egress=[]), policy(app="webb", ingress=only_admins)
    ) == selects_no_pod("app=webb, and web-1 has app=web")
    assert result(policy(app="gone", egress=[])) == selects_no_pod(
        "app=gone, and client has app=client"
    )
    assert kind_of(result(policy(app="gone"))) == "policy-selects-no-pod"
    assert result(policy(app="gone", ingress=only_admins)) is None
    assert result(policy(app="webb", ingress=[{}])) is None
    assert result(policy(app="db")) is None
    assert result(policy(app="webb", namespace="shop")) is None
    assert result(policy(app="webb"), policy("open", ingress=[{}])) is None


def test_the_notes_of_a_trace_name_an_allowing_tier_once_and_the_unenforced_add_ons() -> None:
    early = calico_tier("early", 1), calico_policy("early.open", {"action": "Allow"}, tier="early")
    evidence = calico(*early, api_object(CILIUM, "a"))
    admission, add_on = policy_notes(attempt(SUCCESS, SUCCESS), evidence)
    assert "allows TCP port 80 from client to web-1" in admission
    assert add_on.startswith("CiliumNetworkPolicy a (cilium.io) has no effect")
    assert list(policy_notes(attempt(SUCCESS, probe()), evidence)) == [add_on]
