"""Warnings about valid objects, with upstream's messages."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.kube.apimachinery.kinds.table import load_kinds

KINDS = {kind.kind: kind for kind in load_kinds()}
HIDES = 'hides previous definition of "A", which may be dropped when using apply'


def advise(kind: str, spec: dict[str, Any], **meta: Any) -> list[str]:
    return KINDS[kind].strategy.advise({"metadata": {"name": "a", **meta}, "spec": spec})


def container(**more: Any) -> dict[str, Any]:
    return {"containers": [{"name": "c", "image": "i", **more}]}


@pytest.mark.parametrize(
    ("spec", "told"),
    [
        (container(), []),
        (
            {**container(), "nodeSelector": {"beta.kubernetes.io/os": "linux", "x": "y"}},
            [
                "spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use "
                '"kubernetes.io/os" instead'
            ],
        ),
        (
            container(env=[{"name": "A", "value": "1"}, {"name": "A", "value": "2"}]),
            [f"spec.containers[0].env[1]: {HIDES}"],
        ),
        (container(env=[{"name": "A", "value": "1"}, {"name": "A", "value": "$(A)2"}]), []),
        (
            container(ports=[{"containerPort": 80}, {"containerPort": 80}]),
            [
                "spec.containers[0].ports[1]: duplicate port definition with "
                "spec.containers[0].ports[0]"
            ],
        ),
        (
            container(resources={"limits": {"memory": "107374182400m"}}),
            [
                "spec.containers[0].resources.limits[memory]: fractional byte value "
                '"107374182400m" is invalid, must be an integer'
            ],
        ),
    ],
)
def test_pods_and_their_templates(spec: dict[str, Any], told: list[str]) -> None:
    assert advise("Pod", spec) == told
    template = {"template": {"metadata": {}, "spec": spec}}
    inside = [text.replace("spec.", "spec.template.spec.") for text in told]
    assert advise("Deployment", template) == advise("Job", template) == inside


def test_names_that_are_no_host_names() -> None:
    (told,) = advise("Pod", container(), name="a.b")
    assert told == (
        "metadata.name: this is used in the Pod's hostname, which can result in surprising "
        "behavior; a DNS label is recommended: [must not contain dots]"
    )


def test_an_ingress_with_the_legacy_annotation() -> None:
    (told,) = advise("Ingress", {}, annotations={"kubernetes.io/ingress.class": "nginx"})
    assert told == (
        'annotation "kubernetes.io/ingress.class" is deprecated, please use '
        "'spec.ingressClassName' instead"
    )


def test_a_headless_service_with_what_it_ignores() -> None:
    spec = {"clusterIP": "None", "sessionAffinity": "ClientIP"}
    assert advise("Service", spec) == ["spec.SessionAffinity is ignored for headless services"]
