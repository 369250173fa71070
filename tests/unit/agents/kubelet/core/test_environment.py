"""A container's environment, as in upstream's makeEnvironmentVariables."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from podwire.agents.kubelet.core.environment import (
    ContainerConfigError,
    byte_data,
    container_environment,
    field_value,
    mount_path_in,
    pod_variables,
    resource_value,
    service_environment,
)
from tests.support.builders import service
from tests.support.cluster.kubelet_values import CONFIG, container, container_spec, pod_spec

STORED = {
    ("configmap", "settings"): {"data": {"color": "red", "1st": "x"}},
    ("configmap", "logo"): {"data": {"size": "2"}, "binaryData": {"image": "AP8="}},
    ("secret", "login"): {"data": {"user": "YWRh"}},
}
DEFAULTS = {"HOSTNAME": "host", "HOME": "/root"}


def environment(
    *,
    services: tuple[dict[str, Any], ...] = (),
    links: bool = True,
    image_env: dict[str, str] | None = None,
    **fields: Any,
) -> dict[str, str]:
    pod = pod_spec(containers=[container(**fields)], enableServiceLinks=links)
    variables = pod_variables(
        pod,
        pod.containers[0],
        CONFIG,
        services=services,
        lookup=lambda kind, name: STORED.get((kind, name)),
        pod_ips=("10.2.0.2",),
    )
    return container_environment(variables, image_env or {}, "host")


def from_source(**source: Any) -> dict[str, str]:
    return environment(env=[{"name": "X", "valueFrom": source}])


def hosts(env: dict[str, str]) -> dict[str, str]:
    suffix = "_SERVICE_HOST"
    return {key.removesuffix(suffix): env[key] for key in env if key.endswith(suffix)}


def test_the_first_port_of_a_service_is_its_default() -> None:
    ports = [{"port": 80}, {"name": "dns-udp", "port": 53, "protocol": "UDP"}]
    assert service_environment(
        [service("my-db", namespace="shop", clusterIP="fd00::5", ports=ports)], "shop"
    ) == {
        "MY_DB_SERVICE_HOST": "fd00::5",
        "MY_DB_SERVICE_PORT": "80",
        "MY_DB_SERVICE_PORT_DNS_UDP": "53",
        "MY_DB_PORT": "tcp://[fd00::5]:80",
        "MY_DB_PORT_80_TCP": "tcp://[fd00::5]:80",
        "MY_DB_PORT_80_TCP_PROTO": "tcp",
        "MY_DB_PORT_80_TCP_PORT": "80",
        "MY_DB_PORT_80_TCP_ADDR": "fd00::5",
        "MY_DB_PORT_53_UDP": "udp://[fd00::5]:53",
        "MY_DB_PORT_53_UDP_PROTO": "udp",
        "MY_DB_PORT_53_UDP_PORT": "53",
        "MY_DB_PORT_53_UDP_ADDR": "fd00::5",
    }


def test_a_pod_sees_the_api_server_and_with_links_the_services_of_its_namespace() -> None:
    services = (
        service("headless", namespace="shop", clusterIP="None"),
        service("portless", namespace="shop", clusterIP="10.3.0.5", ports=[]),
        service("other", namespace="default", clusterIP="10.3.0.5"),
        service("kubernetes", namespace="elsewhere", clusterIP="10.3.0.9"),
        service("kubernetes", namespace="default", clusterIP="10.3.0.1"),
        service("db", namespace="shop", clusterIP="10.3.0.5"),
    )
    assert hosts(environment(services=services)) == {"DB": "10.3.0.5", "KUBERNETES": "10.3.0.1"}
    assert hosts(environment(services=services, links=False)) == {"KUBERNETES": "10.3.0.1"}


def test_a_service_named_kubernetes_hides_the_api_server_only_with_links() -> None:
    own, api_server = (
        service("kubernetes", namespace="shop", clusterIP="10.3.0.5"),
        service("kubernetes", namespace="default", clusterIP="10.3.0.1"),
    )
    for services in ((own, api_server), (api_server, own)):
        assert hosts(environment(services=services)) == {"KUBERNETES": "10.3.0.5"}
        assert hosts(environment(services=services, links=False)) == {"KUBERNETES": "10.3.0.1"}


def test_a_reference_finds_no_variable_of_the_image_or_the_runtime() -> None:
    value = "$(PATH):$(HOSTNAME):$(HOME)"
    env = environment(image_env={"PATH": "/bin"}, env=[{"name": "PATH", "value": value}])
    assert env["PATH"] == value


def test_the_runtime_sets_only_what_is_missing() -> None:
    image_env = {"HOSTNAME": "0.0.0.0", "HOME": ""}
    assert environment(image_env=image_env) == image_env


def test_env_overrides_env_from_which_overrides_the_image() -> None:
    env = environment(
        image_env={"HOME": "/srv", "color": "image", "user": "image"},
        envFrom=[{"configMapRef": {"name": "settings"}}, {"secretRef": {"name": "login"}}],
        env=[{"name": "color", "value": "dark $(color) $(empty)"}, {"name": "empty"}],
    )
    expected = {"HOME": "/srv", "color": "dark red $(empty)", "user": "ada", "empty": ""}
    assert env == DEFAULTS | expected


def test_a_prefix_applies_to_every_key() -> None:
    env = environment(envFrom=[{"prefix": "A_", "configMapRef": {"name": "settings"}}])
    assert env == DEFAULTS | {"A_color": "red", "A_1st": "x"}


def test_a_value_can_come_from_each_kind_of_source() -> None:
    assert from_source(configMapKeyRef={"name": "settings", "key": "color"})["X"] == "red"
    assert from_source(secretKeyRef={"name": "login", "key": "user"})["X"] == "ada"
    assert from_source(fieldRef={"fieldPath": "status.podIP"})["X"] == "10.2.0.2"
    assert from_source(resourceFieldRef={"resource": "limits.cpu"})["X"] == "4"


@pytest.mark.parametrize(
    ("field", "name", "message"),
    [
        ("configMapKeyRef", "gone", 'configmap "gone" not found'),
        ("secretKeyRef", "gone", 'secret "gone" not found'),
        ("configMapKeyRef", "settings", "couldn't find key k in ConfigMap shop/settings"),
        ("secretKeyRef", "login", "couldn't find key k in Secret shop/login"),
    ],
)
def test_a_missing_key_is_an_error_unless_it_is_optional(
    field: str, name: str, message: str
) -> None:
    with pytest.raises(ContainerConfigError, match=message):
        from_source(**{field: {"name": name, "key": "k"}})
    assert from_source(**{field: {"name": name, "key": "k", "optional": True}}) == DEFAULTS


def test_a_missing_env_from_is_an_error_unless_it_is_optional() -> None:
    with pytest.raises(ContainerConfigError, match='secret "gone" not found'):
        environment(envFrom=[{"secretRef": {"name": "gone"}}])
    assert environment(envFrom=[{"secretRef": {"name": "gone", "optional": True}}]) == DEFAULTS


def test_the_downward_api_has_the_documented_fields() -> None:
    pod = pod_spec(metadata={"labels": {"b": "2", "a": "1"}}, serviceAccountName="robot")
    config = replace(CONFIG, secondary_ip="fd00::1")
    expected = {
        "metadata.name": "web",
        "metadata.namespace": "shop",
        "metadata.uid": "u1",
        "metadata.labels": 'a="1"\nb="2"',
        "metadata.labels['b']": "2",
        "metadata.labels['c']": "",
        "metadata.annotations": "",
        "metadata.annotations['b']": "",
        "spec.nodeName": "node-0",
        "spec.serviceAccountName": "robot",
        "status.hostIP": "172.17.4.201",
        "status.hostIPs": "172.17.4.201,fd00::1",
        "status.podIP": "10.2.0.2",
        "status.podIPs": "10.2.0.2,fd02::2",
    }
    ips = ("10.2.0.2", "fd02::2")
    assert {path: field_value(path, pod, config, ips) for path in expected} == expected
    assert field_value("status.podIP", pod, config, ()) == ""
    with pytest.raises(ContainerConfigError, match=r"unsupported fieldPath: spec\.os"):
        field_value("spec.os", pod, config, ips)


def test_a_missing_limit_is_the_nodes_capacity_and_a_missing_request_is_zero() -> None:
    spec = container_spec(resources={"requests": {"cpu": "1500m"}})

    def value(resource: str, **fields: str) -> str:
        return resource_value({"resource": resource, **fields}, spec, CONFIG)

    assert value("limits.memory") == str(8 * 2**30)
    assert value("limits.hugepages-2Mi") == value("requests.memory") == "0"
    assert value("requests.cpu") == value("requests.cpu", divisor="0") == "2"
    assert value("requests.cpu", divisor="1m") == "1500"
    with pytest.raises(ContainerConfigError, match=r"^requests\.cpu: "):
        value("requests.cpu", divisor="much")


def test_only_secrets_and_binary_data_are_base64() -> None:
    config_map = {"data": {"text": "YWRh"}, "binaryData": {"bytes": "AP8="}}
    assert byte_data(config_map, "configmap") == {"text": b"YWRh", "bytes": b"\x00\xff"}
    assert byte_data({"data": {"text": "YWRh"}}, "secret") == {"text": b"ada"}
    assert byte_data({}, "secret") == byte_data({}, "configmap") == {}


def test_binary_data_becomes_no_variable() -> None:
    env = environment(envFrom=[{"configMapRef": {"name": "logo"}}])
    assert (env["size"], env.get("image")) == ("2", None)
    with pytest.raises(ContainerConfigError, match="couldn't find key image in ConfigMap"):
        from_source(configMapKeyRef={"name": "logo", "key": "image"})


def test_a_sub_path_stays_inside_its_volume() -> None:
    assert mount_path_in({}, {}) == ""
    assert mount_path_in({"subPath": "a..b/$(X)"}, {"X": "1"}) == "a..b/$(X)"
    assert mount_path_in({"subPathExpr": "$(X)/$$(Y)"}, {"X": "1"}) == "1/$(Y)"
    for expression, message in (
        ("/a", "must not be an absolute path"),
        ("a/../b", "must not contain"),
        ("$(Z)$(EMPTY)", "missing value for EMPTY, Z"),
    ):
        with pytest.raises(ContainerConfigError, match=message):
            mount_path_in({"subPathExpr": expression}, {"EMPTY": ""})


def test_the_downward_api_writes_each_annotation_as_one_quoted_line() -> None:
    pod = pod_spec(metadata={"annotations": {"applied": '{"a":"\\"}\n'}})
    assert field_value("metadata.annotations", pod, CONFIG, ()) == r'applied="{\"a\":\"\\\"}\n"'


def test_a_limit_is_that_of_the_named_container_or_else_of_the_pod() -> None:
    def limit_of(name: str | None) -> dict[str, Any]:
        reference = {"resource": "limits.cpu", "containerName": name}
        return {"name": name or "own", "valueFrom": {"resourceFieldRef": reference}}

    reader = container(env=[limit_of(None), limit_of("other")])
    other = container("other", resources={"limits": {"cpu": "1"}})
    pod = pod_spec(containers=[reader, other], resources={"limits": {"cpu": "3"}})
    env = pod_variables(
        pod,
        pod.containers[0],
        CONFIG,
        services=(),
        lookup=lambda kind, name: None,
        pod_ips=(),
    )
    assert (env["own"], env["other"]) == ("3", "1")
