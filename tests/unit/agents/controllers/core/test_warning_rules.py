"""The warnings about features that are not emulated."""

from __future__ import annotations

import re
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from podwire.agents.controllers.notemulated.core import (
    NO_POLICIES,
    field_warnings,
    findings,
    warning,
)
from podwire.agents.controllers.notemulated.loop import WITH_GAPS
from podwire.emulator.kube.client.resource import PODS, REPLICASETS, SERVICES, STATEFULSETS
from podwire.emulator.kube.cluster_policy.kinds import GROUP as CLUSTER_POLICIES
from podwire.emulator.kube.fields.gaps import fields_of, gap_of
from podwire.emulator.kube.fields.table import TABLE
from tests.support.cluster.controller_values import Object, obj

if TYPE_CHECKING:
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.fields.entries import Fields

SCTP = {"ports": [{"port": 1}, {"port": 2, "protocol": "SCTP"}]}


class Network:
    """A pod network that implements every annotation whose value is "ok"."""

    def __init__(self, *, enforces_policies: bool = True) -> None:
        self.enforces_policies = enforces_policies

    def annotation_problem(self, kind: str, key: str, value: str) -> str:
        return "" if value == "ok" else f"{value} on a {kind}"


def found(kind: str, subject: Object, version: str = "v1", **options: Any) -> tuple[str, ...]:
    return findings(Network(), kind, subject | {"apiVersion": version}, **options)


def test_a_policy_draws_a_warning_unless_the_pod_network_enforces_its_kind() -> None:
    policy, lax = obj(spec={"podSelector": {}}), Network(enforces_policies=False)
    assert findings(lax, "NetworkPolicy", policy) == (NO_POLICIES,)
    assert findings(Network(), "NetworkPolicy", policy) == ()
    assert findings(lax, "NetworkPolicy", {}) == ()
    [text] = found("CiliumNetworkPolicy", obj(), "cilium.io/v2")
    assert text.startswith("this CiliumNetworkPolicy (cilium.io) has no effect: ")
    assert found("CiliumNetworkPolicy", obj(), "cilium.io/v2", own_groups=["cilium.io"]) == ()


def test_a_bgp_peer_draws_a_warning_in_a_cluster_without_routers() -> None:
    spec = {"myASN": 64500, "peerASN": 64501, "peerAddress": "10.0.0.1"}
    peer = obj(namespace="metallb-system", spec=spec)
    assert found("BGPPeer", peer, "metallb.io/v1beta2") == ()
    assert len(found("BGPPeer", peer, "metallb.io/v1beta2", has_routers=False)) == 1


def test_only_the_config_map_of_ingress_nginx_is_checked() -> None:
    data = {"data": {"enable-modsecurity": "true"}}
    controller = obj("ingress-nginx-controller")
    assert len(found("ConfigMap", controller | data)) == 1
    assert found("ConfigMap", controller) == found("ConfigMap", obj() | data) == ()
    assert found("Secret", controller | data) == ()
    assert found("ConfigMap", controller | data, "example.com/v1") == ()


def test_only_a_daemon_set_can_install_a_network_without_effect() -> None:
    reason = SimpleNamespace(cause="It is idle.", remedy="Delete it.")
    running = SimpleNamespace(reasons=lambda _: [reason])
    assert found("DaemonSet", obj(), "apps/v1", running=running) == ("It is idle. Delete it.",)
    assert found("Deployment", obj(), "apps/v1", running=running) == ()
    assert found("DaemonSet", obj(), "apps/v1") == ()


def test_each_annotation_is_checked_by_the_component_that_would_read_it() -> None:
    annotations = {
        "example.com/own": "bad",
        "cni.projectcalico.org/podIP": "bad",
        "cni.projectcalico.org/hwAddr": "ok",
        "cni.projectcalico.org/ipAddrs": "bad",
        "linkerd.io/inject": "ok",
    }
    assert found("Pod", obj(annotations=annotations)) == (
        "the annotation cni.projectcalico.org/ipAddrs has no effect: bad on a Pod",
        "the annotation linkerd.io/inject is not emulated: no built-in component reads it",
    )
    assert found("Secret", obj(annotations=annotations)) == ()


def test_metallbs_requests_need_a_load_balancer() -> None:
    annotations = {"metallb.io/address-pool": "ok", "metallb.io/unknown": "bad"}
    unknown = "the annotation metallb.io/unknown has no effect: bad on a Service"
    balanced = obj(spec={"type": "LoadBalancer"}, annotations=annotations)
    assert found("Service", balanced) == (unknown,)
    assert found("Service", {"metadata": balanced["metadata"]}) == (
        "the annotation metallb.io/address-pool has no effect: "
        "the Service is not of type LoadBalancer",
        unknown,
    )


def test_a_malformed_template_draws_no_warning() -> None:
    for spec in ("text", {"template": []}, {"template": {"metadata": {"annotations": ["x"]}}}):
        assert found("Deployment", {"spec": spec}) == ()


def test_an_event_has_only_the_warnings_that_are_new_for_this_object() -> None:
    def message(old: Object | None, new: Object | None) -> str | None:
        event = warning(lambda _, each: each["spec"]["texts"], PODS, old, new)
        return event and event.message

    def having(*texts: str, **metadata: str) -> Object:
        return obj(spec={"texts": texts}, **metadata)

    assert message(None, having("a", "b")) == "a; b"
    assert message(having("a"), having("a", "b")) == "b"
    assert message(having("a", uid="predecessor"), having("a")) == "a"
    assert message(None, having("x" * 2000)) == "x" * 1024
    assert (
        message(having("a"), having("a")) is message(None, having()) is message(obj(), None) is None
    )


def events(
    resource: Resource, old: Object | None, new: Object | None, *, upstream: bool = False
) -> list[tuple[str, list[str]]]:
    """Return the reason of each Event about fields, and the fields that it names."""
    emitted = field_warnings(resource, old, new, upstream=upstream)
    assert all(each.type == "Warning" for each in emitted)
    return [(each.reason, re.findall(r"(\S+) is not emulated", each.message)) for each in emitted]


def test_a_field_is_reported_when_an_object_begins_to_use_it() -> None:
    using = obj(spec=SCTP)
    for old in (None, obj(), obj(spec=SCTP, uid="predecessor")):
        assert events(SERVICES, old, using) == [
            ("SCTPNotEmulated", ["spec.ports[1].protocol=SCTP"])
        ]
    edited = obj(spec=SCTP | {"type": "NodePort"})
    for old, new in ((using, using), (using, edited), (using, None), (None, obj())):
        assert events(SERVICES, old, new) == []


def test_the_fields_of_one_reason_share_an_event() -> None:
    container = {"ports": [{"hostPort": 1, "protocol": "SCTP"}]}
    pod = obj(spec={"hostPID": True, "containers": [container], "hostIPC": True})
    assert events(PODS, None, pod) == [
        ("NotEmulated", ["spec.hostPID", "spec.hostIPC"]),
        ("SCTPNotEmulated", ["spec.containers[0].ports[0].protocol=SCTP"]),
    ]
    (long,) = field_warnings(PODS, None, obj(spec={"volumes": [{"nfs": {}}] * 30}), upstream=False)
    assert len(long.message) == 1024


def test_with_the_real_control_plane_only_what_nodes_ignore_is_reported() -> None:
    strategy = {"rollingUpdate": {"maxUnavailable": 2}}
    owner = obj(spec={"template": {"spec": {"hostPID": True}}, "updateStrategy": strategy})
    of_nodes = "spec.template.spec.hostPID"
    both = [of_nodes, "spec.updateStrategy.rollingUpdate.maxUnavailable"]
    assert events(STATEFULSETS, None, owner) == [("NotEmulated", both)]
    assert events(STATEFULSETS, None, owner, upstream=True) == [("NotEmulated", [of_nodes])]


def test_a_replica_set_does_not_repeat_the_event_of_its_deployment() -> None:
    spec = {"template": {"spec": {"hostPID": True}}}
    owners = [{"kind": "Deployment", "controller": True}]
    assert events(REPLICASETS, None, obj(spec=spec, ownerReferences=owners)) == []
    assert len(events(REPLICASETS, None, obj(spec=spec))) == 1


def test_the_controller_watches_every_built_in_kind_that_can_draw_a_warning() -> None:
    def can_warn(fields: Fields) -> bool:
        return any(gap_of(entry) or can_warn(fields_of(entry)) for entry in fields.values())

    kinds = {key for key in TABLE if can_warn(TABLE[key]) and key[0] != CLUSTER_POLICIES}
    assert kinds == {(each.group, each.kind) for each in WITH_GAPS}
