"""The validation of ClusterNetworkPolicies and their predecessors, without a cluster."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from podwire.agents.calico.control_plane import cluster_policy_admission
from podwire.agents.calico.kubecontrollers.core.cluster_policies import global_policy
from podwire.emulator.kube.apimachinery.fielderrors import dotted
from podwire.emulator.kube.cluster_policy.kinds import ADMIN, BASELINE, CLUSTER
from podwire.emulator.kube.cluster_policy.validation import errors, omissions, unenforced

KINDS = {
    "cnp": (CLUSTER, {"tier": "Admin", "priority": 1}),
    "anp": (ADMIN, {"priority": 1}),
    "banp": (BASELINE, {}),
}
FROM_ALL = "action: Deny, from: [namespaces: {}]"


def policy(short: str, fields: str = "", name: str = "default") -> dict[str, Any]:
    kind, spec = KINDS[short]
    spec = {**spec, "subject": {"namespaces": {}}, **yaml.safe_load(f"{{{fields}}}")}
    head = {"apiVersion": kind.api_version, "kind": kind.kind}
    return {**head, "metadata": {"name": name}, "spec": spec}


def problems(written: dict[str, Any]) -> list[str]:
    verdict = cluster_policy_admission(written, None, ())
    assert len(verdict.errors) == len(errors(written))
    unknown = [f"{dotted(each)}: unknown field" for each in verdict.unknown]
    return [*unknown, *map(str, errors(written))]


@pytest.mark.parametrize(
    ("short", "fields", "problem"),
    [
        ("cnp", "priority: 1001", "spec.priority: Invalid value: 1001"),
        ("anp", "priority: -1", "spec.priority: Invalid value: -1"),
        ("banp", "priority: 1", "spec.priority: unknown field"),
        ("cnp", "tier: Platform", "spec.tier: Unsupported value"),
        ("cnp", "subject: {}", "spec.subject: Invalid value"),
        ("cnp", "subject: [1]", "must be of type object"),
        ("cnp", "subject: {pods: {namespaceSelector: {}}}", "pods.podSelector: Required"),
        ("anp", "subject: {namespaces: {matchLabel: {a: b}}}", "matchLabel: unknown field"),
        ("anp", 'subject: {namespaces: {matchLabels: {a: "b\'"}}}', "matchLabels: Invalid"),
        (
            "cnp",
            "subject: {namespaces: {matchExpressions: [{key: a, operator: Is}]}}",
            "not a valid selector operator",
        ),
        ("cnp", "ingress: [{action: Allow, from: [namespaces: {}]}]", "action: Unsupported"),
        ("banp", "ingress: [{action: Pass, from: [namespaces: {}]}]", "action: Unsupported"),
        ("cnp", "ingress: [{action: Deny, from: []}]", "at least 1 items"),
        ("cnp", "ingress: [{action: Deny, from: [{}]}]", "at least 1 properties"),
        ("cnp", "ingress: [7]", "must be of type object"),
        ("cnp", "egress: [{action: Deny, to: [networks: [10.0.0.0]]}]", "Invalid CIDR"),
        (
            "cnp",
            f"ingress: [{{{FROM_ALL}, protocols: "
            "[tcp: {destinationPort: {range: {start: 2, end: 2}}}]}]",
            "Start port must be less than End port",
        ),
    ],
)
def test_an_invalid_policy_is_rejected(short: str, fields: str, problem: str) -> None:
    assert problems(policy(short)) == []
    assert problem in problems(policy(short, fields))[0]


def test_the_only_baseline_admin_network_policy_is_named_default() -> None:
    assert "Only one baseline" in problems(policy("banp", name="mine"))[0]


def test_experimental_peers_and_omitted_selectors_draw_warnings() -> None:
    peers = "[nodes: {}, domainNames: [a.example], pods: {podSelector: {}}]"
    written = policy("anp", f"egress: [{{action: Allow, to: {peers}}}]")
    assert problems(written) == []
    assert [each.split()[0] for each in (*unenforced(written), *omissions(written))] == [
        "spec.egress[0].to[0].nodes",
        "spec.egress[0].to[1].domainNames",
        "spec.egress[0].to[2].pods.namespaceSelector",
    ]


def test_an_empty_port_range_matches_nothing_and_the_protocol_defaults_to_tcp() -> None:
    ports = ("portRange: {start: 9, end: 1}", "portNumber: {port: 80}")
    rules = ", ".join(f"{{{FROM_ALL}, ports: [{each}]}}" for each in ports)
    spec = global_policy(policy("banp", f"ingress: [{rules}]"))["spec"]
    assert spec["tier"] == "kube-baseline"
    assert [(e["protocol"], e["destination"]) for e in spec["ingress"]] == [
        ("TCP", {"ports": [80]})
    ]


def test_a_policy_whose_rules_do_not_fit_into_etcd_is_rejected() -> None:
    written = policy("anp")
    rule = {"action": "Deny", "from": [{"namespaces": {}}] * 100, "ports": [{"namedPort": "a"}]}
    written["spec"]["ingress"] = [rule] * 25
    ((_, _, reason),) = cluster_policy_admission(written, None, ()).errors
    assert "split the policy" in reason
