"""Malformed pods are rejected with the real API server's messages."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.kube.apimachinery.kinds.core.pod import KIND as POD
from podwire.emulator.kube.apimachinery.kinds.workload import validate_template
from podwire.emulator.kube.apimachinery.lifecycle import prepare_update

C = "spec.containers[0]"


def errors(container: dict[str, Any], **spec: Any) -> list[str]:
    obj: dict[str, Any] = {
        "metadata": {"name": "p", "namespace": "default"},
        "spec": {"containers": [{"name": "c", "image": "nginx", **container}], **spec},
    }
    POD.strategy.set_defaults(obj)
    return [str(each) for each in POD.strategy.validate(obj)]


def env(source: dict[str, Any], **entry: Any) -> dict[str, Any]:
    return {"env": [{"name": "A", "valueFrom": source, **entry}]}


@pytest.mark.parametrize(
    ("container", "text"),
    [
        ({"env": [{"name": "A=B", "value": "x"}]}, f"{C}.env[0].name: Invalid value"),
        (env({}), f'{C}.env[0].valueFrom: Invalid value: "": must specify one of: `fieldRef`'),
        (
            env({"configMapKeyRef": {"name": "x"}}),
            f"{C}.env[0].valueFrom.configMapKeyRef.key: Required value",
        ),
        (
            env({"fieldRef": {"fieldPath": "spec.foo"}}),
            "error converting fieldPath: field label not supported: spec.foo",
        ),
        (
            env({"resourceFieldRef": {"resource": "limits.foo"}}),
            f'{C}.env[0].valueFrom.resourceFieldRef.resource: Unsupported value: "limits.foo"',
        ),
        ({"envFrom": [{"configMapRef": {}}]}, f"{C}.envFrom[0].configMapRef.name: Required value"),
        (
            {"livenessProbe": {}},
            f"{C}.livenessProbe: Required value: must specify a handler type",
        ),
        (
            {"readinessProbe": {"httpGet": {"port": 99999}}},
            f"{C}.readinessProbe.httpGet.port: Invalid value: 99999: must be between 1 and 65535",
        ),
        (
            {"livenessProbe": {"tcpSocket": {"port": 80}, "successThreshold": 2}},
            f"{C}.livenessProbe.successThreshold: Invalid value: 2: must be 1",
        ),
        (
            {"lifecycle": {"preStop": {}}},
            f"{C}.lifecycle.preStop: Required value: must specify a handler type",
        ),
    ],
)
def test_a_malformed_container_is_rejected(container: dict[str, Any], text: str) -> None:
    (found,) = errors(container)
    assert text in found


TERMS = "requiredDuringSchedulingIgnoredDuringExecution"


@pytest.mark.parametrize(
    ("spec", "text"),
    [
        ({"volumes": [{"name": "v", "configMap": {}}]}, "configMap.name: Required value"),
        ({"volumes": [{"name": "v", "secret": {}}]}, "secret.secretName: Required value"),
        (
            {"volumes": [{"name": "v", "projected": {"sources": [{"configMap": {}}]}}]},
            "spec.volumes[0].projected.sources[0].configMap.name: Required value",
        ),
        (
            {"volumes": [{"name": "v", "downwardAPI": {"items": [{"path": "x"}]}}]},
            "one of fieldRef and resourceFieldRef is required",
        ),
        (
            {"volumes": [{"name": "v", "emptyDir": {}, "hostPath": {"path": "/"}}]},
            "may not specify more than 1 volume type",
        ),
        ({"hostAliases": [{"hostnames": ["a"]}]}, "spec.hostAliases[0].ip: Invalid value"),
        ({"dnsPolicy": "None"}, "must provide `dnsConfig` when `dnsPolicy` is None"),
        ({"activeDeadlineSeconds": 0}, "must be between 1 and 2147483647, inclusive"),
        ({"subdomain": "A_B"}, "spec.subdomain: Invalid value"),
        (
            {"tolerations": [{"key": "a", "operator": "Exists", "value": "x"}]},
            "value must be empty when `operator` is 'Exists'",
        ),
        (
            {"affinity": {"nodeAffinity": {TERMS: {}}}},
            "must have at least one node selector term",
        ),
        (
            {"affinity": {"podAntiAffinity": {TERMS: [{"labelSelector": {}}]}}},
            "topologyKey: Required value: can not be empty",
        ),
    ],
)
def test_a_malformed_spec_is_rejected(spec: dict[str, Any], text: str) -> None:
    (found,) = errors({}, **spec)
    assert text in found


def test_a_pod_with_a_little_of_everything_is_fine() -> None:
    assert not errors(
        {
            "env": [
                {"name": "A", "value": ""},
                {"name": "B", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['app']"}}},
            ],
            "envFrom": [{"secretRef": {"name": "s"}}],
            "ports": [{"containerPort": 80}],
            "readinessProbe": {"httpGet": {"port": "http"}},
            "volumeMounts": [{"name": "v", "mountPath": "/v"}],
        },
        hostNetwork=True,
        volumes=[{"name": "v"}, {"name": "w", "emptyDir": {}}],
        tolerations=[{"operator": "Exists"}],
        hostAliases=[{"ip": "10.0.0.1", "hostnames": ["a.b"]}],
    )


def token_volumes(seconds: int) -> list[dict[str, Any]]:
    source = {"serviceAccountToken": {"path": "token", "expirationSeconds": seconds}}
    return [{"name": "token", "projected": {"sources": [source]}}]


@pytest.mark.parametrize("key", ["serviceAccountName", "priorityClassName", "runtimeClassName"])
def test_a_template_refers_to_objects_by_valid_names(key: str) -> None:
    def is_rejected(name: str) -> bool:
        found = validate_template({"template": {"spec": {key: name}}})
        return any(str(error).startswith(f"spec.template.spec.{key}: Invalid") for error in found)

    assert is_rejected("My_Account")
    assert not is_rejected("my.account")


def test_the_lifetime_of_a_projected_token_is_limited() -> None:
    assert errors({}, volumes=token_volumes(600)) == errors({}, volumes=token_volumes(2**32)) == []
    for seconds, text in ((0, "10 minutes"), (599, "10 minutes"), (2**32 + 1, "2^32 seconds")):
        (error,) = errors({}, volumes=token_volumes(seconds))
        assert f"serviceAccountToken.expirationSeconds: Invalid value: {seconds}" in error
        assert error.endswith(text)


def test_a_stored_pod_with_a_short_token_can_still_be_updated() -> None:
    metadata = {"name": "p", "namespace": "default"}
    spec = {"containers": [{"name": "c", "image": "nginx"}], "volumes": token_volumes(60)}
    stored = {"metadata": metadata, "spec": spec}
    POD.strategy.set_defaults(stored)
    POD.strategy.begin(stored, None)
    labeled = {**stored, "metadata": {**metadata, "labels": {"a": "b"}}}
    assert prepare_update(POD, labeled, stored)["metadata"]["labels"] == {"a": "b"}
