"""A container's environment variables (pure).

Order and precedence follow kubelet_pods.go makeEnvironmentVariables: services, envFrom, env;
``$(NAME)`` is expanded with earlier variables, as in third_party/forked/golang/expansion.  The
image's variables and ``HOSTNAME`` are added later by the runtime, so no reference finds them.
"""

from __future__ import annotations

import base64
import math
import re
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.kube.apimachinery import quantity
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.net.addr import join_host_port

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from podwire.agents.kubelet.config import KubeletConfig
    from podwire.agents.kubelet.core.spec import ContainerSpec, PodSpec

    # kind ("configmap" or "secret") and name → the object, None where there is none.
    Lookup = Callable[[str, str], Mapping[str, Any] | None]

_REFERENCE = re.compile(r"\$(\$|\(([^()]*)\))")
# env_var names as of validation.IsEnvVarName; envFrom skips the others.
_NAME = re.compile(r"[-._a-zA-Z][-._a-zA-Z0-9]*")
MASTER_SERVICE = "kubernetes"


class ContainerConfigError(PodwireError):
    """A reference of the container cannot be resolved: CreateContainerConfigError."""


def expand(text: str, env: Mapping[str, str]) -> str:
    """Replace ``$(NAME)``; ``$$(NAME)`` stays ``$(NAME)``, an unknown name stays as written."""

    def value(match: re.Match[str]) -> str:
        if match[1] == "$":
            return "$"
        return env.get(match[2], match[0])

    return _REFERENCE.sub(value, text)


def mount_path_in(mount: Mapping[str, Any], env: Mapping[str, str]) -> str:
    """The path in the volume that a volumeMount takes; ContainerConfigError if it may not."""
    path = str(mount.get("subPath") or "")
    if expression := mount.get("subPathExpr"):
        names = {name for what, name in _REFERENCE.findall(expression) if what != "$"}
        if missing := ", ".join(sorted(name for name in names if not env.get(name))):
            raise ContainerConfigError(f"missing value for {missing}")
        path = expand(expression, env)
    if path.startswith("/"):
        raise ContainerConfigError(f"error SubPath `{path}` must not be an absolute path")
    if ".." in path.split("/"):
        raise ContainerConfigError(f"unable to provision SubPath `{path}`: must not contain '..'")
    return path


def command_line(
    container: ContainerSpec,
    entrypoint: Sequence[str],
    command: Sequence[str],
    env: Mapping[str, str],
) -> tuple[str, ...]:
    """The argv: the pod's command and args over the image's entrypoint and command.

    ``env`` are the pod's variables, which are expanded only in the pod's words.
    """
    words = tuple(expand(word, env) for word in (*container.command, *container.args))
    if container.command:
        return words
    if tuple(entrypoint) == ("",):  # a Dockerfile's way to clear that of its base image
        entrypoint = ()
    return (*entrypoint, *(words or command))


def service_environment(services: Iterable[Mapping[str, Any]], namespace: str) -> dict[str, str]:
    """Variables for all services with a ClusterIP in ``namespace``, and for ``kubernetes``.

    Both forms of pkg/kubelet/envvars: ``{NAME}_SERVICE_HOST`` and docker links.
    """
    chosen: dict[str, Mapping[str, Any]] = {}
    for service in services:
        meta = service["metadata"]
        if service["spec"].get("clusterIP") in (None, "", "None"):
            continue
        if not service["spec"].get("ports"):
            continue
        name = meta["name"]
        if meta["namespace"] == namespace or (
            meta["namespace"] == "default" and name == MASTER_SERVICE and name not in chosen
        ):
            chosen[name] = service
    env: dict[str, str] = {}
    for name in sorted(chosen):
        env |= _one_service(name, chosen[name]["spec"])
    return env


def _one_service(name: str, spec: Mapping[str, Any]) -> dict[str, str]:
    prefix, ip, ports = name.upper().replace("-", "_"), spec["clusterIP"], spec["ports"]
    env = {f"{prefix}_SERVICE_HOST": ip, f"{prefix}_SERVICE_PORT": str(ports[0]["port"])}
    for port in ports:
        if port.get("name"):
            key = port["name"].upper().replace("-", "_")
            env[f"{prefix}_SERVICE_PORT_{key}"] = str(port["port"])
    for index, port in enumerate(ports):
        protocol = str(port.get("protocol", "TCP"))
        number = str(port["port"])
        url = f"{protocol.lower()}://{join_host_port(ip, number)}"
        if index == 0:
            env[f"{prefix}_PORT"] = url
        link = f"{prefix}_PORT_{number}_{protocol.upper()}"
        env |= {
            link: url,
            f"{link}_PROTO": protocol.lower(),
            f"{link}_PORT": number,
            f"{link}_ADDR": ip,
        }
    return env


def field_value(path: str, pod: PodSpec, config: KubeletConfig, pod_ips: tuple[str, ...]) -> str:
    """The text of a downward API field; ContainerConfigError for an unknown one."""
    meta = pod.obj["metadata"]
    simple = {
        "metadata.name": pod.name,
        "metadata.namespace": pod.namespace,
        "metadata.uid": pod.uid,
        "spec.nodeName": config.node_name,
        "spec.serviceAccountName": pod.service_account,
        "status.hostIP": config.node_ip,
        "status.hostIPs": ",".join(config.node_ips),
        "status.podIP": pod_ips[0] if pod_ips else "",
        "status.podIPs": ",".join(pod_ips),
    }
    if path in simple:
        return simple[path]
    if path in ("metadata.labels", "metadata.annotations"):
        table = meta.get(path.partition(".")[2]) or {}
        return "\n".join(f"{key}={quote(value)}" for key, value in sorted(table.items()))
    match = re.fullmatch(r"metadata\.(labels|annotations)\['(.*)'\]", path)
    if match:
        return str((meta.get(match[1]) or {}).get(match[2], ""))
    raise ContainerConfigError(f"unsupported fieldPath: {path}")


def container_environment(
    variables: Mapping[str, str], image_env: Mapping[str, str], hostname: str
) -> dict[str, str]:
    """Return the pod's variables over the image's and the runtime's."""
    env = dict(image_env)
    env.setdefault("HOSTNAME", hostname)
    env |= variables
    env.setdefault("HOME", "/root")
    return env


def pod_variables(
    pod: PodSpec,
    container: ContainerSpec,
    config: KubeletConfig,
    *,
    services: Iterable[Mapping[str, Any]],
    lookup: Lookup,
    pod_ips: tuple[str, ...],
) -> dict[str, str]:
    """Return the variables that the kubelet gives a container, in the order they are set.

    Raises ContainerConfigError naming the object or key that is missing.
    """
    # Without service links a pod still sees the API server's variables.
    env = service_environment(
        (
            service
            for service in services
            if pod.service_links or service["metadata"]["name"] == MASTER_SERVICE
        ),
        pod.namespace if pod.service_links else "default",
    )
    for source in container.env_from:
        env |= _env_from(source, pod, lookup)
    for entry in container.env:
        value = _env_value(entry, pod, container, config, env, lookup, pod_ips)
        if value is not None:
            env[entry["name"]] = value
    return env


def _env_from(source: Mapping[str, Any], pod: PodSpec, lookup: Lookup) -> dict[str, str]:
    prefix = source.get("prefix", "")
    for field, kind in (("configMapRef", "configmap"), ("secretRef", "secret")):
        reference = source.get(field)
        if reference is None:
            continue
        found = lookup(kind, reference["name"])
        if found is None:
            if reference.get("optional"):
                return {}
            raise ContainerConfigError(f'{kind} "{reference["name"]}" not found')
        data = text_data(found, kind)
        return {prefix + key: value for key, value in data.items() if _NAME.fullmatch(prefix + key)}
    return {}


def _env_value(
    entry: Mapping[str, Any],
    pod: PodSpec,
    container: ContainerSpec,
    config: KubeletConfig,
    env: Mapping[str, str],
    lookup: Lookup,
    pod_ips: tuple[str, ...],
) -> str | None:
    source = entry.get("valueFrom")
    if not source:
        return expand(str(entry.get("value") or ""), env)
    if "fieldRef" in source:
        return field_value(source["fieldRef"]["fieldPath"], pod, config, pod_ips)
    if "resourceFieldRef" in source:
        reference = source["resourceFieldRef"]
        owner = container_named(pod, reference.get("containerName") or container.name)
        return resource_value(reference, owner, config)
    for field, kind in (("configMapKeyRef", "configmap"), ("secretKeyRef", "secret")):
        reference = source.get(field)
        if reference is None:
            continue
        name, key = reference["name"], reference["key"]
        found = lookup(kind, name)
        data = text_data(found, kind) if found is not None else {}
        if key in data:
            return data[key]
        if reference.get("optional"):
            return None
        if found is None:
            raise ContainerConfigError(f'{kind} "{name}" not found')
        where = "ConfigMap" if kind == "configmap" else "Secret"
        raise ContainerConfigError(f"couldn't find key {key} in {where} {pod.namespace}/{name}")
    return None


def container_named(pod: PodSpec, name: str | None) -> ContainerSpec:
    """Return the container that a resourceFieldRef names; ContainerConfigError if there is none."""
    for container in pod.all_containers:
        if container.name == name:
            return container
    raise ContainerConfigError(f"container {name} not found")


def resource_value(
    reference: Mapping[str, Any], container: ContainerSpec, config: KubeletConfig
) -> str:
    """A request or limit in units of the reference's divisor, rounded up.

    Without a limit, it is the node's capacity (resource.ExtractContainerResourceValue).
    """
    section, _, name = str(reference["resource"]).partition(".")
    given = (container.resources.get(section) or {}).get(name)
    if given is None:
        whole = {"cpu": config.cpus, "memory": config.memory_mib * 1024 * 1024}
        given = whole.get(name, 0) if section == "limits" else 0
    try:
        amount = quantity.parse(given)
        divisor = quantity.parse(reference.get("divisor") or "1")
    except UsageError as error:
        raise ContainerConfigError(f"{reference['resource']}: {error}") from None
    return str(math.ceil(amount / (divisor or 1)))


def text_data(obj: Mapping[str, Any], kind: str) -> dict[str, str]:
    """Return the keys of a Secret or ConfigMap as text; ``binaryData`` is only for volumes."""
    data = byte_data({"data": obj.get("data")}, kind)
    return {key: value.decode("utf-8", "replace") for key, value in data.items()}


def byte_data(obj: Mapping[str, Any], kind: str) -> dict[str, bytes]:
    """The keys of a ConfigMap or Secret as bytes."""
    if kind == "secret":
        return {key: base64.b64decode(value) for key, value in (obj.get("data") or {}).items()}
    data = {key: str(value).encode() for key, value in (obj.get("data") or {}).items()}
    binary = obj.get("binaryData") or {}
    return data | {key: base64.b64decode(value) for key, value in binary.items()}
