"""Creating, changing and deleting objects: what the server adds, keeps and rejects."""

from __future__ import annotations

import random
import re
from typing import Any

import pytest

from podwire.emulator.base.eras import ERAS
from podwire.emulator.kube.apimachinery import lifecycle
from podwire.emulator.kube.apimachinery.convert import from_storage, to_storage
from podwire.emulator.kube.apimachinery.deletion import plan_delete
from podwire.emulator.kube.apimachinery.kinds.releases import kinds_of
from podwire.emulator.kube.apimachinery.kinds.table import load_kinds
from podwire.emulator.kube.apimachinery.objects import copy_json
from podwire.emulator.kube.apimachinery.options import DeleteOptions
from podwire.emulator.kube.apimachinery.quantity import canonical, parse
from podwire.emulator.kube.apimachinery.resources import Registry, ResourceType
from podwire.emulator.kube.apimachinery.status import StatusError
from tests.support.builders import pod, service

REGISTRY = Registry(load_kinds())
NOW = 1_000_000.0
PODS = REGISTRY.get("", "v1", "pods")
MAPS = REGISTRY.get("", "v1", "configmaps")
SERVICES = REGISTRY.get("", "v1", "services")
DEPLOYMENTS = REGISTRY.get("apps", "v1", "deployments")
INGRESSES = REGISTRY.get("networking.k8s.io", "v1", "ingresses")


def created(resource: ResourceType, obj: dict[str, Any]) -> dict[str, Any]:
    out = copy_json(obj)
    lifecycle.prepare_create(resource, out, namespace="default", now=NOW, rng=random.Random(1))
    out["metadata"]["resourceVersion"] = "7"
    found: dict[str, Any] = out
    return found


def refused(resource: ResourceType, obj: dict[str, Any]) -> str:
    with pytest.raises(StatusError) as caught:
        created(resource, obj)
    return caught.value.message


def deployment(**spec: Any) -> dict[str, Any]:
    labels = {"app": "w"}
    template = {"metadata": {"labels": labels}, "spec": pod()["spec"]}
    base = {"selector": {"matchLabels": labels}, "template": template}
    return {"metadata": {"name": "d"}, "spec": {**base, **spec}}


def test_names_are_generated_and_identity_is_the_servers() -> None:
    given = {
        "metadata": {
            "generateName": "web-",
            "uid": "mine",
            "generation": 9,
            "creationTimestamp": None,
            "selfLink": "/x",
        }
    }
    meta = created(MAPS, given)["metadata"]
    assert re.fullmatch(r"web-[bcdfghjklmnpqrstvwxz2456789]{5}", meta["name"])
    assert re.fullmatch(
        r"[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-.{12}", meta["uid"]
    )
    assert meta["creationTimestamp"] == "1970-01-12T13:46:40Z"
    assert meta["generation"] == 9  # This kind does not count them.
    assert "selfLink" not in meta


def test_pods_and_deployments_get_their_defaults() -> None:
    made = created(PODS, pod())
    container = made["spec"]["containers"][0]
    assert container["imagePullPolicy"] == "Always"
    assert made["spec"]["terminationGracePeriodSeconds"] == 30
    assert [t["tolerationSeconds"] for t in made["spec"]["tolerations"]] == [300, 300]
    assert made["status"] == {"phase": "Pending", "qosClass": "BestEffort"}
    tagged = created(PODS, pod(containers=[{"name": "c", "image": "host:5000/i:1.2"}]))
    assert tagged["spec"]["containers"][0]["imagePullPolicy"] == "IfNotPresent"
    made = created(DEPLOYMENTS, deployment())
    assert made["metadata"]["generation"] == 1
    assert made["spec"]["replicas"] == 1
    assert made["spec"]["strategy"]["rollingUpdate"] == {"maxUnavailable": "25%", "maxSurge": "25%"}


@pytest.mark.parametrize(
    ("obj", "words"),
    [
        (pod(containers=[]), "spec.containers: Required value"),
        (
            pod(containers=[{"name": "c"}]),
            "spec.containers[0].image: Required value",
        ),
        (
            pod(containers=[{"name": "c", "image": "i"}, {"name": "c", "image": "i"}]),
            'spec.containers[1].name: Duplicate value: "c"',
        ),
        (
            pod(containers=[{"name": "c", "image": "i", "ports": [{"containerPort": 70000}]}]),
            "spec.containers[0].ports[0].containerPort: Invalid value: 70000: "
            "must be between 1 and 65535, inclusive",
        ),
        (
            pod(containers=[{"name": "c", "image": "i", "volumeMounts": [
                {"name": "v", "mountPath": "/x"}]}]),
            'spec.containers[0].volumeMounts[0].name: Not found: "v"',
        ),
        (
            pod(containers=[{"name": "c", "image": "i", "resources": {
                "limits": {"cpu": "1"}, "requests": {"cpu": "2"}}}]),
            'spec.containers[0].resources.requests: Invalid value: "2": '
            "must be less than or equal to cpu limit of 1",
        ),
        (pod(dnsPolicy="X"), 'spec.dnsPolicy: Unsupported value: "X"'),
    ],
)  # fmt: skip
def test_bad_pods(obj: dict[str, Any], words: str) -> None:
    assert f'Pod "web" is invalid: {words}' in refused(PODS, obj)


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"ports": []}, "spec.ports: Required value"),
        ({"type": "Foo"}, 'spec.type: Unsupported value: "Foo": supported values: "ClusterIP", '
         '"ExternalName", "LoadBalancer", "NodePort"'),
        ({"ports": [{"port": 80}, {"port": 81}]},
         "[spec.ports[0].name: Required value, spec.ports[1].name: Required value]"),
        ({"ports": [{"port": 80, "nodePort": 30000}]},
         "spec.ports[0].nodePort: Forbidden: may not be used when `type` is 'ClusterIP'"),
        ({"type": "NodePort", "clusterIP": "None"},
         "may not be set to 'None' for NodePort services"),
        ({"clusterIP": "1.2.3"}, "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"),
        ({"type": "ExternalName", "ports": []}, "spec.externalName: Required value"),
        ({"sessionAffinity": "X"},
         'spec.sessionAffinity: Unsupported value: "X": supported values: "ClientIP", "None"'),
    ],
)  # fmt: skip
def test_bad_services(spec: dict[str, Any], words: str) -> None:
    assert words in refused(SERVICES, service(**spec))


@pytest.mark.parametrize(
    ("spec", "words"),
    [
        ({"replicas": -1},
         "spec.replicas: Invalid value: -1: must be greater than or equal to 0"),
        ({"selector": None},
         '[spec.selector: Required value, spec.template.metadata.labels: Invalid value: '
         'map[string]string{"app":"w"}: `selector` does not match template `labels`]'),
        ({"selector": {}}, "empty selector is invalid for deployment"),
        ({"strategy": {"type": "Recreate", "rollingUpdate": {"maxSurge": 1}}},
         "may not be specified when strategy `type` is 'Recreate'"),
        ({"strategy": {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 0}}},
         "may not be 0 when `maxSurge` is 0"),
    ],
)  # fmt: skip
def test_bad_deployments(spec: dict[str, Any], words: str) -> None:
    assert words in refused(DEPLOYMENTS, deployment(**spec))


def test_names_and_labels_are_checked() -> None:
    assert "metadata.name: Required value" in refused(MAPS, {"metadata": {}})
    bad = {"metadata": {"name": "s_1"}, "spec": {"ports": [{"port": 1}]}}
    assert "a DNS-1035 label must consist of lower case" in refused(SERVICES, bad)
    label = {"metadata": {"name": "a", "labels": {"x": "not ok"}}}
    assert 'metadata.labels: Invalid value: "not ok": a valid label' in refused(MAPS, label)
    other = {"metadata": {"name": "a", "namespace": "b"}}
    assert "does not match the namespace sent on the request" in refused(MAPS, other)


def test_only_a_node_is_created_with_its_status() -> None:
    status = {"nodeInfo": {"kubeletVersion": "v1.30.0"}}
    node = {"metadata": {"name": "n"}, "status": status}
    info = created(REGISTRY.get("", "v1", "nodes"), node)["status"]["nodeInfo"]
    assert (info["kubeletVersion"], info["osImage"]) == ("v1.30.0", "")
    given = {**pod(), "status": {"phase": "Running"}}
    assert created(PODS, given)["status"]["phase"] == "Pending"


def test_only_spec_changes_increment_the_generation() -> None:
    old = created(DEPLOYMENTS, deployment())
    new = copy_json(old)
    new["metadata"]["labels"] = {"a": "b"}
    new["status"] = {"replicas": 5}
    out = lifecycle.prepare_update(DEPLOYMENTS, new, old)
    assert out["metadata"]["generation"] == 1
    assert out["status"] == {}
    new["spec"]["replicas"] = 4
    assert lifecycle.prepare_update(DEPLOYMENTS, new, old)["metadata"]["generation"] == 2
    out = lifecycle.prepare_update(DEPLOYMENTS, new, old, subresource="status")
    assert (out["status"], out["spec"]["replicas"]) == ({"replicas": 5}, 1)


@pytest.mark.parametrize(
    ("plural", "written"),
    [
        ("ingresses", {"annotations": {"a": "1"}, "labels": {"a": "1"}}),
        ("deployments", {"annotations": {"a": "1"}}),
        ("flowschemas", {}),
    ],
)
def test_what_of_the_metadata_is_written_with_a_status(plural: str, written: Any) -> None:
    kind = next(each for each in load_kinds() if each.plural == plural)
    old = {"metadata": {"name": "x"}, "spec": {"kept": True}}
    if kind.namespaced:
        old["metadata"]["namespace"] = "a"
    new = {
        "metadata": {**old["metadata"], "annotations": {"a": "1"}, "labels": {"a": "1"}},
        "spec": {},
        "status": {},
    }
    out = lifecycle.prepare_update(kind, new, old, subresource="status")
    kept = {
        key: out["metadata"][key] for key in ("annotations", "labels") if out["metadata"].get(key)
    }
    assert (kept, out["spec"]) == (written, {"kept": True})


def test_an_update_may_reuse_the_new_object_but_never_changes_the_old_one() -> None:
    old = created(PODS, pod())
    before = copy_json(old)
    status = {
        "phase": "Running",
        "reason": None,
        "conditions": [{"type": "Ready", "lastProbeTime": None}],
    }
    new = {**old, "status": status}
    out = lifecycle.prepare_update(PODS, new, old, subresource="status", is_given=True)
    assert out["status"] is status
    assert status == {
        "phase": "Running",
        "qosClass": "BestEffort",
        "conditions": [{"type": "Ready", "lastProbeTime": None}],
    }
    out["metadata"]["name"] = "other"
    new = {**old, "metadata": {**copy_json(old["metadata"]), "labels": {"a": "b", "c": None}}}
    out = lifecycle.prepare_update(PODS, new, old, is_given=True)
    assert out["metadata"]["labels"] == {"a": "b"}
    out["spec"]["containers"].clear()
    assert old == before


def test_most_of_a_pods_spec_is_fixed() -> None:
    old = created(PODS, pod())
    new = copy_json(old)
    new["spec"]["containers"][0]["image"] = "j"
    lifecycle.prepare_update(PODS, new, old)
    new["spec"]["restartPolicy"] = "Never"
    with pytest.raises(StatusError, match="pod updates may not change fields other than"):
        lifecycle.prepare_update(PODS, new, old)


def test_a_service_keeps_its_address_and_ports_when_the_update_leaves_them_out() -> None:
    old = created(SERVICES, service(type="NodePort"))
    old["spec"] |= {"clusterIP": "10.0.0.1", "clusterIPs": ["10.0.0.1"]}
    old["spec"]["ports"][0]["nodePort"] = 31000
    out = lifecycle.prepare_update(SERVICES, service(type="NodePort"), old)
    assert out["spec"]["clusterIPs"] == ["10.0.0.1"]
    assert out["spec"]["ports"][0]["nodePort"] == 31000
    plain = copy_json(old)
    plain["spec"]["type"] = "ClusterIP"
    out = lifecycle.prepare_update(SERVICES, plain, old)
    assert "nodePort" not in out["spec"]["ports"][0]


def test_deletion_waits_for_grace_and_finalizers() -> None:
    waiting = created(PODS, pod())
    assert plan_delete(PODS, waiting, DeleteOptions(), NOW).remove
    bound = created(PODS, pod(nodeName="n"))
    begun = plan_delete(PODS, bound, DeleteOptions(), NOW).obj
    assert begun is not None
    assert begun["metadata"]["deletionTimestamp"] == "1970-01-12T13:47:10Z"
    assert begun["metadata"]["deletionGracePeriodSeconds"] == 30
    assert plan_delete(PODS, begun, DeleteOptions(), NOW).obj is begun
    shorter = plan_delete(PODS, begun, DeleteOptions(grace_period_seconds=5), NOW).obj
    assert shorter is not None
    assert shorter["metadata"]["deletionGracePeriodSeconds"] == 5
    assert plan_delete(PODS, begun, DeleteOptions(grace_period_seconds=0), NOW).remove
    kept = created(DEPLOYMENTS, deployment())
    plan = plan_delete(DEPLOYMENTS, kept, DeleteOptions(propagation_policy="Foreground"), NOW)
    assert plan.obj is not None
    assert plan.obj["metadata"]["finalizers"] == ["foregroundDeletion"]
    with pytest.raises(StatusError, match="Precondition failed: UID in precondition: x"):
        plan_delete(PODS, bound, DeleteOptions(uid="x"), NOW)


def test_events_and_autoscalers_are_one_object_in_two_versions() -> None:
    modern = REGISTRY.get("events.k8s.io", "v1", "events")
    event = {"apiVersion": "events.k8s.io/v1", "note": "n", "regarding": {"kind": "Pod"}}
    stored = to_storage(modern, event)
    assert stored == {"apiVersion": "v1", "message": "n", "involvedObject": {"kind": "Pod"}}
    assert from_storage(modern, stored) == event
    v1 = REGISTRY.get("autoscaling", "v1", "horizontalpodautoscalers")
    scaler = {
        "apiVersion": "autoscaling/v1",
        "metadata": {"name": "web"},
        "spec": {"maxReplicas": 5, "targetCPUUtilizationPercentage": 50},
    }
    stored = to_storage(v1, scaler)
    assert stored["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] == 50
    assert from_storage(v1, stored) == scaler


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        ("1000m", "1"), ("0.5", "500m"), ("1024Mi", "1Gi"), ("1.5Gi", "1536Mi"), ("1000M", "1G"),
        ("1e3", "1e3"), ("0.1Gi", "107374182400m"), ("1023Ki", "1023Ki"), ("0.5Ki", "512"),
        ("0.0000000001", "1n"), ("-0.5", "-500m"), ("1000000", "1M"), ("0", "0"), ("12e6", "12e6"),
    ],
)  # fmt: skip
def test_quantities_are_stored_in_their_shortest_form(given: str, stored: str) -> None:
    assert canonical(given) == stored
    assert parse(stored) == parse(given) or stored == "1n"
    assert canonical(stored) == stored


def test_requests_follow_limits_in_pods_only() -> None:
    container = {"name": "c", "image": "i", "resources": {"limits": {"cpu": "1"}}}
    made = created(PODS, pod(containers=[container]))
    assert made["spec"]["containers"][0]["resources"]["requests"] == {"cpu": "1"}
    template = {"metadata": {"labels": {"app": "w"}}, "spec": {"containers": [container]}}
    made = created(DEPLOYMENTS, deployment(template=template))
    assert made["spec"]["template"]["spec"]["containers"][0]["resources"] == {
        "limits": {"cpu": "1"}
    }


def test_a_service_that_becomes_a_name_loses_its_ports_of_nodes() -> None:
    old = created(SERVICES, service(type="NodePort"))
    old["spec"] |= {"clusterIP": "10.3.0.9", "clusterIPs": ["10.3.0.9"]}
    old["spec"]["ports"][0]["nodePort"] = 30080
    new = copy_json(old)
    new["spec"] |= {"type": "ExternalName", "externalName": "x.org"}
    spec = lifecycle.prepare_update(SERVICES, new, old)["spec"]
    assert "clusterIP" not in spec
    assert "nodePort" not in spec["ports"][0]
    assert "externalTrafficPolicy" not in spec


def test_existing_violations_may_stay_but_new_ones_are_rejected() -> None:
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    good = {"metadata": {"name": "i"}, "spec": {"rules": [{"http": {"paths": paths}}]}}
    old = created(INGRESSES, good)
    old["spec"]["rules"][0]["host"] = "1.2.3.4"
    new = copy_json(old)
    new["metadata"]["labels"] = {"a": "b"}
    assert lifecycle.prepare_update(INGRESSES, new, old)["metadata"]["labels"] == {"a": "b"}
    new["spec"]["rules"].append({"host": "1.2.3.5"})
    with pytest.raises(StatusError) as caught:
        lifecycle.prepare_update(INGRESSES, new, old)
    assert caught.value.message == (
        'Ingress.networking.k8s.io "i" is invalid: spec.rules[1].host: Invalid value: "1.2.3.5": '
        "must be a DNS name, not an IP address"
    )


def test_an_ingress_of_2018_is_validated_by_its_own_fields() -> None:
    kinds = Registry(kinds_of(ERAS["2018"].api_server.beta_versions, load_kinds()))
    ingresses = kinds.get("extensions", "v1beta1", "ingresses")
    backend = {"serviceName": "web", "servicePort": 80}
    created(ingresses, {"metadata": {"name": "i"}, "spec": {"backend": backend}})
    created(
        ingresses,
        {
            "metadata": {"name": "i"},
            "spec": {"rules": [{"http": {"paths": [{"path": "/a", "backend": backend}]}}]},
        },
    )
    assert "must be specified" in refused(ingresses, {"metadata": {"name": "i"}, "spec": {}})
