"""A report warns of what is deployed but cannot be analyzed."""

from __future__ import annotations

from typing import Any

import pytest

import podwire
from podwire.apps.reach.inputs.gaps import reject_if_empty, warnings_of
from podwire.apps.reach.inputs.reader import read
from tests.support.reach.manifests import deployment, obj, policy, service

WEB = deployment("web")
NAMESPACE = obj("v1", "Namespace", "shop")
CIPHERTEXT = "ENC[AES256_GCM,data:AA==,iv:AA==,tag:AA==,type:str]"
SOPS = {"sops": {"mac": CIPHERTEXT}}


def release(name: str = "db", **spec: Any) -> Any:
    return obj("helm.toolkit.fluxcd.io/v2", "HelmRelease", name, "shop", spec=spec)


@pytest.mark.parametrize(
    ("group", "kind", "spec", "has_workloads"),
    [
        ("kustomize.toolkit.fluxcd.io", "Kustomization", {"path": "./apps"}, True),
        ("argoproj.io", "ApplicationSet", {}, True),
        ("helm.cattle.io", "HelmChart", {"chart": "a"}, True),
        ("serving.knative.dev", "Service", {}, True),
        ("monitoring.coreos.com", "Prometheus", {}, True),
        ("postgresql.cnpg.io", "Cluster", {}, True),
        ("kafka.strimzi.io", "Kafka", {}, True),
        ("db.example", "Store", {"shards": [{"pods": {"replicas": 3}}]}, True),
        ("db.example", "PodGroup", {"template": {"spec": {"containers": [{}]}}}, True),
        ("db.example", "StoreTemplate", {"template": {"spec": {"containers": [{}]}}}, False),
        ("db.example", "Schema", {"tables": ["a"]}, False),
        ("db.example", "Schema", {"a": {"b": {"c": {"d": {"image": "i"}}}}}, False),
        ("source.toolkit.fluxcd.io", "HelmChart", {"chart": "a"}, False),
        ("monitoring.coreos.com", "ServiceMonitor", {"endpoints": [{"port": "web"}]}, False),
        ("kafka.strimzi.io", "KafkaTopic", {"replicas": 3}, False),
        ("serving.kserve.io", "ClusterServingRuntime", {"containers": [{}]}, False),
        ("cert-manager.io", "Certificate", {"dnsNames": ["a"]}, False),
        ("gateway.networking.k8s.io", "Gateway", {}, False),
    ],
)
def test_which_objects_stand_for_workloads(
    group: str, kind: str, spec: Any, has_workloads: bool
) -> None:
    warnings = warnings_of(read([WEB, obj(f"{group}/v1", kind, "x", "shop", spec=spec)]))
    assert [f"{kind} shop/x are not analyzed" in each for each in warnings] == [
        True
    ] * has_workloads


def test_a_dump_or_an_owned_workload_needs_no_warning() -> None:
    def with_metadata(original: Any, **fields: Any) -> Any:
        return original | {"metadata": original["metadata"] | fields}

    exported = with_metadata(release(), uid="1")
    owner = {"apiVersion": "a.example/v1", "kind": "HelmRelease", "name": "db", "uid": "1"}
    assert read([WEB, exported]).indirect
    assert read([with_metadata(WEB, uid="2"), release()]).indirect
    assert not read([with_metadata(WEB, uid="2"), exported]).indirect
    generated = with_metadata(release(""), generateName="next-")
    found = read([with_metadata(WEB, ownerReferences=[owner]), release(), generated])
    assert [each.title for each in found.indirect] == ["HelmRelease shop/next-"]


@pytest.mark.parametrize("kind", ["ConfigMap", "Secret"])
def test_a_diff_names_the_changes_that_it_cannot_show(kind: str) -> None:
    def values(text: str) -> Any:
        return obj("v1", kind, "values", "shop", data={"values.yaml": text})

    referring = release("refers", valuesFrom=[{"kind": kind, "name": "values"}])
    same = [WEB, release("same"), referring]
    base = read([*same, values("a"), release(values={"a": 1}), release("old")])
    inputs = read([*same, values("b"), release(values={"a": 2}), release("new")])
    assert len(warnings_of(inputs, inputs)) == 1
    assert warnings_of(inputs, base)[:-1] == (
        "The diff cannot show the effect of changing HelmRelease shop/db and HelmRelease "
        "shop/refers.",
        "The diff cannot show the effect of adding HelmRelease shop/new.",
        "The diff cannot show the effect of removing HelmRelease shop/old.",
    )


def test_an_input_with_nothing_to_analyze_is_no_clean_pass() -> None:
    for objects in ([release()], [NAMESPACE, release()]):
        with pytest.raises(podwire.UsageError, match=r"no workload, Service.*\n.*HelmRelease"):
            podwire.reach(*objects)
    only_policy, empty, web = read([policy("p", "", ingress=[])]), read([NAMESPACE]), read([WEB])
    assert warnings_of(only_policy) == ("The input has no workload.",)
    reject_if_empty(only_policy, None)
    # A change may add the first workload, or remove the last.
    for inputs, base in ((empty, web), (web, empty)):
        reject_if_empty(inputs, base)
        assert warnings_of(inputs, base) == ()


@pytest.mark.parametrize(
    ("value", "advice"),
    [("${APP}", "envsubst"), (CIPHERTEXT, "sops decrypt"), ("{{ .Values.app }}", "--build")],
)
def test_a_placeholder_is_explained_where_it_matters(value: str, advice: str) -> None:
    with pytest.raises(podwire.UsageError, match=advice):
        read([policy("p", value, ingress=[]) | SOPS])
    balancer = service("web", 80, type="LoadBalancer", loadBalancerIP=value)
    (warning,) = warnings_of(read([WEB, balancer]))
    assert advice in warning
    container = {"name": "main", "image": "i", "args": [value]}
    assert warnings_of(read([deployment("web", containers=[container]) | SOPS])) == ()


def test_an_object_with_an_encrypted_kind_could_be_anything() -> None:
    (warning,) = warnings_of(read([WEB, obj(CIPHERTEXT, CIPHERTEXT, CIPHERTEXT) | SOPS]))
    assert "SOPS has encrypted its kind" in warning
