"""Which NAT rule is blamed when a connection succeeds at another server than it was meant for."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from podwire.diagnosis.core.servers.translations import diverted
from tests.support.diagnosis.evidence import Fields, daemon_fault
from tests.support.diagnosis.packets import NODE_0, rule, step
from tests.support.diagnosis.servers import ADMIN_IP, WEB_IP, site
from tests.support.diagnosis.services import CLUSTER_IP, about, attempt, client_pod, probe

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Exchange
    from podwire.diagnosis.core.model.finding import Finding

ADMIN, WEB = ("node-0", "cni-admin"), ("node-1", "cni-web-1")
DNAT = rule("DNAT", table="nat", chain="PREROUTING")
OF_PROXY = rule("DNAT", table="nat", chain="KUBE-SEP-A", owner="kube-proxy")
JUMP = rule("KUBE-SEP-A", table="nat", chain="PREROUTING", jumps=True)


def translated(
    *rules: Fields, place: tuple[str, str] = NODE_0, address: str = CLUSTER_IP
) -> Exchange:
    """Return a connection that some rules have led to the pod admin."""
    matches = [step(place, "rule", rule=each) for each in rules]
    steps = step(place, "receive"), *matches, step(place, "dnat"), step(ADMIN, "deliver")
    return probe(address, 80, "ok", *steps, to=(ADMIN_IP, 80))


def causes(connect: Exchange, *objects: Fields, **fields: Any) -> list[Finding]:
    return [found for found, _ in diverted(attempt(connect), site(*objects, **fields))]


@pytest.mark.parametrize(
    ("address", "diversion"),
    [
        (CLUSTER_IP, f"Service web to pod admin ({ADMIN_IP}), which is not its endpoint"),
        (WEB_IP, f"pod web-1 to pod admin ({ADMIN_IP})"),
    ],
)
def test_a_users_rule_is_named_and_removed(address: str, diversion: str) -> None:
    (found,) = causes(translated(DNAT, address=address))
    assert (found.kind, found.node) == ("foreign-nat", "node-0")
    assert found.cause == (
        f"node-0 redirects connections for {diversion}, by nat PREROUTING rule 1: -j DNAT."
    )
    assert found.remedy.endswith("node-0 -- iptables -t nat -D PREROUTING -j DNAT")


def test_a_jump_into_the_chains_of_kube_proxy_is_the_users_rule() -> None:
    (found,) = causes(translated(JUMP, OF_PROXY))
    assert found.remedy.endswith("-D PREROUTING -j KUBE-SEP-A")
    assert not causes(translated(JUMP | {"table": "mangle"}, OF_PROXY))
    assert not causes(translated(rule("LOG", table="nat"), OF_PROXY))


@pytest.mark.parametrize(
    "connect",
    [
        pytest.param(translated(DNAT, address=ADMIN_IP), id="right-server"),
        pytest.param(translated(DNAT, address="192.0.2.1"), id="address-of-nothing"),
        pytest.param(translated(DNAT, place=ADMIN), id="sidecar"),
        pytest.param(translated(DNAT, place=WEB), id="forwarding-endpoint"),
        pytest.param(translated(), id="no-rule"),
        pytest.param(replace(translated(DNAT), result="refused"), id="failure"),
        pytest.param(replace(translated(DNAT), steps=()), id="no-path"),
    ],
)
def test_other_translations_are_no_diversion(connect: Exchange) -> None:
    assert not causes(connect)


def test_a_rule_in_the_clients_pod_is_blamed_too() -> None:
    (found,) = causes(translated(DNAT, place=("node-0", "cni-client")), client_pod())
    assert found.subject == about("Pod/client")


def test_a_rule_of_kube_proxy_is_blamed_only_if_that_has_stopped() -> None:
    connect = translated(OF_PROXY, place=("node-1", "root"))
    assert not causes(connect, node_state={"daemon_faults": [daemon_fault("kubelet")]})
    (found,) = causes(connect, node_state={"daemon_faults": [daemon_fault("kube-proxy")]})
    assert "kube-proxy" in found.problem
    assert found.consequence.startswith("node-1 redirects connections for Service web")
