"""What the rules and selectors of NetworkPolicies are meant for."""

from __future__ import annotations

import pytest

from podwire.agents.networkpolicy.core.model import Policy, Rule
from podwire.apps.reach.core.intentions import (
    implies_lookups,
    may_allow_other_dns,
    names_api_proxy,
)
from tests.support.reach.manifests import Object, apps, policy

UDP_53 = {"port": 53, "protocol": "UDP"}


def rule(peer: Object | None, *ports: Object | int) -> Rule:
    written = [port if isinstance(port, dict) else {"port": port} for port in ports]
    egress = [{"to": [peer] if peer else [], "ports": written}]
    return Policy(policy("p", "", egress=egress)).rules("egress")[0]


def block(cidr: str) -> Object:
    return {"ipBlock": {"cidr": cidr}}


def pods(namespace: str, app: str = "") -> Object:
    labels = {"k8s-app": app} if app else {}
    selector = {"matchLabels": {"name": namespace}}
    return {"namespaceSelector": selector, "podSelector": {"matchLabels": labels}}


@pytest.mark.parametrize(
    ("egress", "expected"),
    [
        (rule(apps("db")[0], 5432), True),
        (rule(None, 443), True),
        (rule(block("10.1.0.0/16")), True),
        (rule(block("8.8.8.8/32"), 53), True),
        (rule(None, 6443, 80), True),
        (rule(block("10.1.2.0/24"), 5432), False),
        (rule(None, 443, 6443), False),
    ],
)
def test_only_single_addresses_and_the_api_server_need_no_names(
    egress: Rule, expected: bool
) -> None:
    assert implies_lookups(egress) == expected


@pytest.mark.parametrize(
    ("egress", "expected"),
    [
        (rule(block("169.254.20.10/32")), True),
        (rule(block("10.43.0.10/32")), True),
        (rule(block("10.0.0.0/8")), True),
        (rule(block("10.1.2.3/32"), UDP_53), True),
        (rule(pods("openshift-dns")), True),
        (rule(pods("kube-system")), True),
        (rule(pods("kube-system", "coredns"), {"port": "dns", "protocol": "UDP"}), True),
        (rule(pods("infra", "resolver"), UDP_53), True),
        (rule(None, {"port": 5353, "protocol": "UDP"}), True),
        (rule(block("10.0.0.0/8"), {"port": 50, "endPort": 53, "protocol": "UDP"}), True),
        (rule(block("10.0.0.0/8"), {"port": 54, "endPort": 60, "protocol": "UDP"}), False),
        (rule(block("10.1.2.3/32")), False),
        (rule(block("8.8.8.8/32"), UDP_53), False),
        (rule(block("0.0.0.0/0")), False),
        (rule(block("fd00::/8")), False),
        (rule(pods("kube-system", "kube-dns"), 53), False),
        (rule(pods("kube-system", "kube-dsn"), UDP_53), False),
        (rule(pods("kube-system", "traefik")), False),
        (rule(pods("shop")), False),
        (rule(apps("kube-dns")[0], UDP_53), False),
    ],
)
def test_a_rule_may_be_for_the_dns_of_another_distribution(egress: Rule, expected: bool) -> None:
    assert may_allow_other_dns(egress, system_labels=None) == expected


def test_the_labels_of_kube_system_are_no_assumption_if_the_input_has_them() -> None:
    egress = rule(pods("kube-system", "coredns"), UDP_53)
    assert not may_allow_other_dns(egress, system_labels={})
    assert may_allow_other_dns(egress, system_labels={"name": "kube-system"})
    assert may_allow_other_dns(rule(pods("openshift-dns")), system_labels={})


def test_a_proxy_of_the_control_plane_is_recognized_by_its_labels() -> None:
    assert names_api_proxy(rule(pods("kube-system", "konnectivity-agent")))
    assert not names_api_proxy(rule(pods("kube-system", "kube-dns")))
    assert names_api_proxy(rule(apps("konnectivity-agent")[0]))
    assert not names_api_proxy(rule(block("10.0.0.0/8")))
