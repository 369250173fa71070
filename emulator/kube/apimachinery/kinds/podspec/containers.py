"""Validation of a pod's containers (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.kinds.podspec.environment import (
    validate_env,
    validate_env_from,
)
from podwire.emulator.kube.apimachinery.kinds.podspec.probes import (
    validate_init_container,
    validate_lifecycle,
)
from podwire.emulator.kube.apimachinery.kinds.podspec.resources import validate_container_resources
from podwire.emulator.kube.apimachinery.kinds.podspec.security import validate_container_security
from podwire.emulator.kube.apimachinery.kinds.ports import PROTOCOLS
from podwire.emulator.kube.apimachinery.names import (
    descending_path,
    dns1123_label,
    port_name,
    port_number,
)
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

_PULL_POLICIES = ("Always", "IfNotPresent", "Never")
_MESSAGE_POLICIES = ("File", "FallbackToLogsOnError")
_PROPAGATIONS = ("Bidirectional", "HostToContainer", "None")


def validate_containers(spec: Object, key: str, field: str, names: set[str]) -> list[FieldError]:
    """The containers at ``key`` of a pod's spec; ``names`` are those taken so far."""
    out: list[FieldError] = []
    volumes = [v.get("name") for v in items(spec, "volumes")]
    for i, container in enumerate(items(spec, key)):
        where = f"{field}.{key}[{i}]"
        name = container.get("name")
        if not name:
            out.append(fe.required(f"{where}.name"))
        else:
            out += fe.checked(f"{where}.name", name, dns1123_label)
            if name in names:
                out.append(fe.duplicate(f"{where}.name", name))
            names.add(name)
        image = container.get("image")
        if not image:
            out.append(fe.required(f"{where}.image"))
        elif image != image.strip():
            out.append(
                fe.invalid(f"{where}.image", image, "must not have leading or trailing whitespace")
            )
        host_network = key == "containers" and bool(spec.get("hostNetwork"))
        out += _validate_ports(
            items(container, "ports"), f"{where}.ports", host_network=host_network
        )
        out += validate_env(items(container, "env"), f"{where}.env")
        out += validate_env_from(items(container, "envFrom"), f"{where}.envFrom")
        if key == "initContainers":
            out += validate_init_container(container, where)
        elif key == "containers" and container.get("restartPolicy") is not None:
            text = "may not be set for non-init containers"
            out.append(fe.forbidden(f"{where}.restartPolicy", text))
        out += validate_lifecycle(container, where, spec.get("terminationGracePeriodSeconds"))
        out += _validate_mounts(items(container, "volumeMounts"), volumes, f"{where}.volumeMounts")
        policy = container.get("imagePullPolicy")
        out += fe.one_of(f"{where}.imagePullPolicy", policy, _PULL_POLICIES)
        policy = container.get("terminationMessagePolicy")
        out += fe.one_of(f"{where}.terminationMessagePolicy", policy, _MESSAGE_POLICIES)
        out += validate_container_resources(container, f"{where}.resources")
        out += validate_container_security(container, where)
    return out


def _validate_mounts(mounts: list[Object], volumes: list[Any], field: str) -> list[FieldError]:
    out: list[FieldError] = []
    paths: list[str] = []
    for i, mount in enumerate(mounts):
        where, name, path = f"{field}[{i}]", mount.get("name"), mount.get("mountPath")
        if not name:
            out.append(fe.required(f"{where}.name"))
        elif name not in volumes:
            out.append(fe.not_found(f"{where}.name", name))
        if not path:
            out.append(fe.required(f"{where}.mountPath"))
        elif path in paths:
            out.append(fe.invalid(f"{where}.mountPath", path, "must be unique"))
        paths.append(path or "")
        out += fe.checked(f"{where}.subPath", mount.get("subPath") or "", descending_path)
        if mount.get("subPathExpr"):
            at = f"{where}.subPathExpr"
            if mount.get("subPath"):
                text = "subPathExpr and subPath are mutually exclusive"
                out.append(fe.invalid(at, mount["subPathExpr"], text))
            out += fe.checked(at, mount["subPathExpr"], descending_path)
        propagation = mount.get("mountPropagation")
        out += fe.optional_one_of(f"{where}.mountPropagation", propagation, _PROPAGATIONS)
    return out


def _validate_ports(ports: list[Object], field: str, *, host_network: bool) -> list[FieldError]:
    out: list[FieldError] = []
    names: list[str] = []
    for i, port in enumerate(ports):
        where = f"{field}[{i}]"
        name = port.get("name")
        if name:
            if wrong := fe.checked(f"{where}.name", name, port_name):
                out += wrong
            elif name in names:
                out.append(fe.duplicate(f"{where}.name", name))
            names.append(name)
        number = port.get("containerPort")
        out += fe.required_checked(f"{where}.containerPort", number, port_number)
        if port.get("hostPort"):
            host = port["hostPort"]
            out += fe.checked(f"{where}.hostPort", host, port_number)
            if host_network and host != number:
                text = "must match `containerPort` when `hostNetwork` is true"
                out.append(fe.invalid(f"{where}.hostPort", host, text))
        out += fe.one_of(f"{where}.protocol", port.get("protocol"), PROTOCOLS)
    return out


def validate_host_ports(containers: list[Object], field: str) -> list[FieldError]:
    """Every port of the node can be had once."""
    out: list[FieldError] = []
    taken: set[str] = set()
    for i, container in enumerate(containers):
        for j, port in enumerate(items(container, "ports")):
            if port.get("hostPort"):
                name = f"{port.get('protocol')}/{port.get('hostIP') or ''}/{port['hostPort']}"
                if name in taken:
                    out.append(fe.duplicate(f"{field}[{i}].ports[{j}].hostPort", name))
                taken.add(name)
    return out
