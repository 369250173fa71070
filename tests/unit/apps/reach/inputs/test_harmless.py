"""The fields of a kustomization that leave every connection as it is."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.apps.reach.inputs.harmless import Context, obstacles

WEB = {"app": "web"}
TEAM = {"team": "a"}
CONTAINER = "/spec/template/spec/containers/0"


def is_harmless(field: str, value: Any, context: Context) -> bool:
    return not obstacles(field, value, context)


def of_kind(kind: str, namespace: str = "", **spec: Any) -> Any:
    return {"kind": kind, "metadata": {"name": "web", "namespace": namespace}, "spec": spec}


def admitting(labels: Any, **peer: Any) -> Any:
    rule = {"from": [{"podSelector": {"matchLabels": labels}, **peer}]}
    return of_kind("NetworkPolicy", podSelector={}, ingress=[rule])


def container_patch(**fields: Any) -> Any:
    return of_kind("Deployment", template={"spec": {"containers": [{"name": "c", **fields}]}})


TEMPLATE = {"metadata": {"labels": WEB}}
DEPLOYMENT = of_kind("Deployment", template=TEMPLATE)
SERVICE = of_kind("Service", selector=WEB)
CONTEXT = Context([DEPLOYMENT, SERVICE], includes_all=True, counts_replicas=False)


@pytest.mark.parametrize(
    ("field", "value", "expected"),
    [
        ("configMapGenerator", [{"name": "a", "literals": ["LEVEL=info"]}], True),
        ("configMapGenerator", [{"name": "coredns", "files": ["Corefile"]}], False),
        ("configMapGenerator", "text", False),
        ("buildMetadata", ["originAnnotations"], True),
        ("commonAnnotations", TEAM | {"kubernetes.io/change-cause": "v2"}, True),
        ("commonAnnotations", {"config.kubernetes.io/local-config": "true"}, False),
        ("commonAnnotations", TEAM | {"istio.io/dry-run": "true"}, False),
        ("labels", [{"pairs": {"app.kubernetes.io/part-of": "shop", "name": "a"}}], True),
        ("labels", [{"pairs": TEAM}, {"pairs": {"app": "shop"}}], False),
        ("labels", [{"pairs": {"service.kubernetes.io/headless": ""}}], False),
        ("labels", [{"pairs": TEAM, "fields": [{"path": "spec/selector"}]}], False),
        ("labels", [None], False),
        ("transformers", ["a.yaml"], False),
    ],
)
def test_fields(field: str, value: Any, expected: bool) -> None:
    assert is_harmless(field, value, CONTEXT) is expected


@pytest.mark.parametrize(
    ("patch", "expected"),
    [
        (container_patch(env=[{"name": "A", "value": "b"}], resources={}), True),
        (container_patch(livenessProbe={"httpGet": {"port": 80}}), True),
        ([{"op": "add", "path": "/spec/template/spec/priorityClassName"}], True),
        (of_kind("AdminNetworkPolicy", priority=1), False),
        (container_patch(restartPolicy="Always"), False),
        (container_patch(image="a", ports=[]), False),
        (container_patch(**{"$patch": "delete"}), False),
        (of_kind("NetworkPolicy", podSelector={}), False),
        ({"metadata": {"annotations": TEAM}, "data": {"level": "info"}}, True),
        ({"metadata": {"annotations": {"$patch": "replace"}}}, False),
        ({"metadata": {"labels": TEAM}}, False),
        ({"data": {"Corefile": ""}}, False),
        ([{"op": "add", "path": f"{CONTAINER}/args/-"}], True),
        ([{"op": "remove", "path": "/spec/template/metadata/annotations/a.example~1b"}], True),
        ([{"op": "add", "path": "/metadata/annotations/helm.sh~1hook"}], False),
        ([{"op": "replace", "path": "/metadata/name"}], False),
        ([{"op": "remove", "path": CONTAINER}], False),
        ([{"op": "move", "from": "/spec/selector", "path": f"{CONTAINER}/env"}], False),
        (None, False),
    ],
)
def test_patches(patch: Any, expected: bool) -> None:
    assert is_harmless("patches", [container_patch(), patch], CONTEXT) is expected


@pytest.mark.parametrize(
    ("field", "entry"), [("replicas", {"count": 2}), ("patches", of_kind("Deployment", replicas=2))]
)
def test_replicas_matter_only_where_they_are_counted(field: str, entry: Any) -> None:
    assert is_harmless(field, [entry], CONTEXT)
    assert not is_harmless(field, [entry], CONTEXT._replace(counts_replicas=True))


@pytest.mark.parametrize(
    ("objects", "expected"),
    [
        ([DEPLOYMENT, SERVICE, admitting(WEB), of_kind("ServiceAccount")], True),
        ([{"kind": "Pod", **TEMPLATE}, SERVICE], True),
        ([of_kind("CronJob", jobTemplate={"spec": {"template": TEMPLATE}}), SERVICE], True),
        ([DEPLOYMENT, of_kind("Service", selector={})], False),
        ([DEPLOYMENT, of_kind("Service", selector="app=web")], False),
        ([DEPLOYMENT, of_kind("Service", "other", selector=WEB)], False),
        ([DEPLOYMENT, admitting(WEB | {"role": "backup"})], False),
        ([DEPLOYMENT, admitting(WEB, namespaceSelector={})], False),
        ([of_kind("Rollout", template=TEMPLATE), SERVICE], False),
        ([of_kind("GlobalNetworkPolicy", selector="!has(team)")], False),
        (None, False),
    ],
)
def test_extended_selectors_must_keep_their_pods(objects: Any, expected: bool) -> None:
    assert is_harmless("commonLabels", TEAM, CONTEXT._replace(objects=objects)) is expected


def test_only_the_responsible_keys_are_named() -> None:
    patch = container_patch(image="a", ports=[])
    assert obstacles("patches", [patch], CONTEXT) == ["spec.template.spec.containers.ports"]
    assert obstacles("commonLabels", TEAM | WEB, CONTEXT) == ["app"]
    key = "service.beta.kubernetes.io/load-balancer-source-ranges"
    assert obstacles("commonAnnotations", TEAM | {key: ""}, CONTEXT) == [key]


def test_a_part_of_the_input_may_get_labels_but_no_selectors() -> None:
    context = CONTEXT._replace(includes_all=False)
    assert is_harmless("labels", [{"pairs": TEAM}], context)
    assert not is_harmless("labels", [{"pairs": TEAM, "includeSelectors": True}], context)
