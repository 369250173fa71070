"""What policies that are not enforced may do, which results stay known, and their changes."""

from __future__ import annotations

from typing import Any

import pytest
import yaml

from podwire.apps.reach.core.ends import WORKLOAD
from podwire.apps.reach.core.influence import (
    ANY_DOUBT,
    HBONE,
    NO_DOUBT,
    Doubt,
    Influence,
    PairDoubt,
    istio_mode,
    pair_doubt,
)
from podwire.apps.reach.core.ranges import ALL_PORTS, NONE, TCP_PORTS, Ranges, one_port, ports
from podwire.apps.reach.core.table import Access
from podwire.apps.reach.inputs.reader import read
from podwire.apps.reach.policy_changes import changes_between, states_of

NAMESPACE = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop"}}
CILIUM = "cilium.io/v2 CiliumNetworkPolicy"
ANTREA = "crd.antrea.io/v1beta1 NetworkPolicy"
CALICO = "projectcalico.org/v3 NetworkPolicy"
AUTHORIZATION = "security.istio.io/v1 AuthorizationPolicy"
AUTHENTICATION = "security.istio.io/v1 PeerAuthentication"
HTTP, DNS = one_port("tcp", 80), one_port("udp", 53)
DENIES, DENIES_TCP = Influence(may_deny=ALL_PORTS), Influence(may_deny=TCP_PORTS)
TO_HTTP = "toPorts: [ports: [{port: '80', protocol: TCP}]]"


def manifest(header: str, spec: str, **metadata: Any) -> dict[str, Any]:
    version, kind = header.split()
    fields = {"metadata": {"name": "a", **metadata}, "spec": yaml.safe_load(f"{{{spec}}}")}
    return {"apiVersion": version, "kind": kind, **fields}


def egress(influence: Influence) -> Doubt:
    return Doubt(to_pods=influence, to_others=influence)


@pytest.mark.parametrize(
    ("header", "spec", "expected"),
    [
        (CILIUM, f"ingress: [{TO_HTTP}]", Doubt(Influence(ALL_PORTS, HTTP))),
        (CILIUM, "ingress: [{}], egress: []", Doubt(DENIES)),
        (CILIUM, "egress: [toEntities: [world]]", egress(Influence(ALL_PORTS, ALL_PORTS))),
        (CILIUM, f"egressDeny: [{TO_HTTP}]", egress(DENIES)),
        (
            CILIUM,
            "egress: [toPorts: [ports: [port: '53']]]",
            egress(Influence(ALL_PORTS, DNS | one_port("tcp", 53))),
        ),
        (
            CILIUM,
            f"egressDeny: [{TO_HTTP}], enableDefaultDeny: {{egress: false}}",
            egress(Influence(may_deny=HTTP)),
        ),
        (
            CILIUM,
            f"ingress: [{TO_HTTP}], enableDefaultDeny: {{ingress: false}}",
            Doubt(Influence(may_allow=HTTP)),
        ),
        (
            CILIUM,
            "ingress: [toPorts: [{ports: [{port: '80', protocol: TCP}], rules: {http: [{}]}}]],"
            " enableDefaultDeny: {ingress: false}",
            Doubt(Influence(HTTP, HTTP)),
        ),
        (CILIUM, "ingress: 7", Doubt(Influence(ALL_PORTS, ALL_PORTS))),
        (CILIUM, "nodeSelector: {}, ingress: [{}]", Doubt(DENIES, DENIES, DENIES)),
        (
            ANTREA,
            "ingress: [{action: Allow, ports: [{port: 80, endPort: 90}]}, action: Reject]",
            Doubt(Influence(ALL_PORTS, ports("tcp", 80, 90))),
        ),
        (
            ANTREA,
            "egress: [{action: Pass, ports: [{port: 53, protocol: UDP}]}]",
            egress(Influence(DNS, DNS)),
        ),
        (
            ANTREA,
            "ingress: [{action: Drop, ports: [port: dns]}]",
            Doubt(DENIES),
        ),
        (
            CALICO,
            "ingress: [action: Deny],"
            " egress: [{action: Allow, destination: {services: {name: b}}}]",
            egress(Influence(may_allow=ALL_PORTS)),
        ),
        (
            CALICO,
            "ingress: [{action: Allow, protocol: TCP, http: {methods: [GET]}}]",
            Doubt(Influence(may_allow=TCP_PORTS)),
        ),
        (
            "policy.networking.k8s.io/v1alpha2 ClusterNetworkPolicy",
            "tier: Admin, priority: 1, subject: {namespaces: {}},"
            " egress: [{action: Deny, to: [nodes: {}]}]",
            Doubt(to_others=DENIES),
        ),
        (AUTHORIZATION, "", Doubt(DENIES_TCP)),
        (AUTHORIZATION, "rules: [{}]", NO_DOUBT),
        (AUTHORIZATION, "action: DENY, rules: [{}]", Doubt(DENIES_TCP)),
        (AUTHORIZATION, "action: AUDIT", NO_DOUBT),
        (AUTHENTICATION, "mtls: {mode: STRICT}", Doubt(DENIES_TCP)),
        (AUTHENTICATION, "mtls: {mode: PERMISSIVE}", NO_DOUBT),
        (AUTHENTICATION, "portLevelMtls: {'80': {mode: STRICT}}", Doubt(DENIES_TCP)),
        ("networking.istio.io/v1 Sidecar", "egress: [hosts: [./*]]", egress(DENIES_TCP)),
        (
            "policy.linkerd.io/v1beta3 Server",
            "port: 80",
            Doubt(Influence(may_deny=HTTP), tunnel=one_port("tcp", 4143)),
        ),
        ("k8s.ovn.org/v1 EgressFirewall", "", Doubt(to_others=DENIES)),
        ("acme.example/v1 FancyNetworkPolicy", "", ANY_DOUBT),
    ],
)
def test_what_a_policy_may_do(header: str, spec: str, expected: Doubt) -> None:
    [policy] = read([NAMESPACE, manifest(header, spec)]).unenforced
    assert policy.effect == expected


@pytest.mark.parametrize(
    ("doubt", "leaves", "enters", "unknown"),
    [
        (PairDoubt(ingress=DENIES_TCP), ALL_PORTS, HTTP | DNS, HTTP),
        (PairDoubt(egress=DENIES), DNS, ALL_PORTS, DNS),
        (PairDoubt(egress=Influence(may_allow=ALL_PORTS)), DNS, HTTP | DNS, HTTP),
        (PairDoubt(ingress=Influence(may_allow=ALL_PORTS)), HTTP, NONE, HTTP),
        (PairDoubt(tunnel=HBONE), ALL_PORTS, HTTP | DNS, HTTP),
        (PairDoubt(tunnel=HBONE), ALL_PORTS, HTTP | HBONE, TCP_PORTS - HTTP - HBONE),
        (PairDoubt(tunnel=HBONE), ALL_PORTS, NONE, NONE),
    ],
)
def test_a_drop_is_known_unless_something_may_allow_it_at_the_same_end(
    doubt: PairDoubt, leaves: Ranges, enters: Ranges, unknown: Ranges
) -> None:
    assert doubt.unknown(leaves & enters, leaves, enters) == unknown


def test_only_the_result_that_a_policy_may_reverse_is_in_doubt() -> None:
    doubt = PairDoubt(Influence(may_deny=HTTP), Influence(may_allow=DNS))
    for arrived, reversible, other in ((True, HTTP, DNS), (False, DNS, HTTP)):
        assert doubt.may_reverse(reversible.first, has_arrived=arrived)
        assert not doubt.may_reverse(other.first, has_arrived=arrived)


def test_istio_tunnels_between_its_pods_if_one_is_in_ambient_mode() -> None:
    in_ambient = {"istio.io/dataplane-mode": "ambient"}
    ambient = Doubt(istio_mode=istio_mode({}, in_ambient))
    sidecar = Doubt(istio_mode=istio_mode({"sidecar.istio.io/inject": "true"}, in_ambient))
    plain = Doubt(istio_mode=istio_mode({"istio.io/dataplane-mode": "none"}, in_ambient))
    pairs = [(ambient, ambient), (sidecar, ambient), (sidecar, sidecar), (plain, ambient)]
    tunnels = [pair_doubt(*pair, from_pod=True, to_pod=True).tunnel for pair in pairs]
    assert tunnels == [HBONE, HBONE, NONE, NONE]
    assert pair_doubt(ambient, ambient, from_pod=False, to_pod=True).tunnel == NONE


def test_a_pod_can_opt_out_of_a_sidecar_and_keeps_its_mode_under_a_policy() -> None:
    injected = {"istio-injection": "enabled"}
    assert istio_mode({}, injected) == "sidecar"
    assert istio_mode({"sidecar.istio.io/inject": "false"}, injected) == ""
    assert Doubt(istio_mode="ambient").plus(Doubt(DENIES_TCP)).istio_mode == "ambient"


def test_an_unknown_port_is_closed_if_blocked_and_uncertain_after_any_other_change() -> None:
    passing = Access(HTTP, HTTP, HTTP, unknown=HTTP)
    assert (passing.closed_in(Access()), passing.uncertain_in(Access())) == (HTTP, NONE)
    assert passing.uncertain_in(passing._replace(undefined=HTTP)) == NONE
    for other in (Access(unknown=HTTP), Access(HTTP, HTTP, HTTP), passing._replace(leaves=HTTP)):
        assert (passing.closed_in(other), passing.uncertain_in(other)) == (NONE, HTTP)


def changes(
    before: list[Any], after: list[Any], **new_labels: dict[str, str]
) -> list[tuple[str, str]]:
    """Compare two lists of policies; in the second state, the pods can have other labels."""

    def states(policies: list[Any], labels: dict[str, dict[str, str]]) -> Any:
        pods = []
        for name in ("db", "web"):
            metadata = {"namespace": "default", "annotations": {WORKLOAD: name}}
            pods.append(({"metadata": {**metadata, "labels": labels.get(name, {"app": name})}}, {}))
        return states_of(read([NAMESPACE, *policies]).unenforced, pods)

    found = changes_between(states(before, {}), states(after, new_labels))
    return [(each.change, " ".join(each.workloads).replace("default/", "")) for each in found]


def for_db(rules: str, **metadata: Any) -> dict[str, Any]:
    return manifest(CILIUM, f"endpointSelector: {{matchLabels: {{app: db}}}}, {rules}", **metadata)


def test_a_change_of_a_policy_names_the_workloads_that_it_may_select() -> None:
    old = for_db("ingress: [fromEndpoints: [matchLabels: {role: client}]]")
    assert changes([], [old]) == [("added", "db")]
    assert changes([old], []) == [("removed", "db")]
    assert changes([old], [manifest(CILIUM, "endpointSelector: {}")]) == [("edited", "db web")]
    assert changes([old], [old], web={"app": "db"}) == [("selection", "web")]
    assert changes([old], [old], web={"app": "web", "role": "client"}) == [("peers", "web")]
    assert changes([old], [old], db={"app": "db", "version": "2"}) == []


def test_only_what_has_an_effect_counts_as_an_edit() -> None:
    old = for_db(f"ingress: [{TO_HTTP}, fromEntities: [host, world]]")
    same = for_db(
        f"ingress: [fromEntities: [world, host], {TO_HTTP}], description: new, egress: null",
        labels={"chart": "2"},
    )
    assert changes([old], [{**same, "status": {"a": 1}}]) == []
    ordered = manifest(ANTREA, "ingress: [action: Allow, action: Drop]")
    assert changes([ordered], [manifest(ANTREA, "ingress: [action: Drop, action: Allow]")])
    dry_run = manifest(AUTHORIZATION, "", annotations={"istio.io/dry-run": "true"})
    assert changes([dry_run], [manifest(AUTHORIZATION, "")])
    rule = "egress: [{action: Allow, destination: {services: {name: %s}}}]"
    assert changes([manifest(CALICO, rule % "a")], [manifest(CALICO, rule % "b")])
