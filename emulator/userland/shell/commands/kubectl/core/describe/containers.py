"""Containers, volumes and pod templates in descriptions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery.labels import format_labels
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import NONE, date, or_none

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import Lines

_MARK: Final = {True: "True", False: "False"}


def describe_containers(
    lines: Lines, title: str, spec: Object, field: str, pod: Object | None, indent: str = ""
) -> None:
    """The containers of a pod, or without their state those of a template."""
    containers = items(spec, field)
    statuses: dict[str, Object] = {}
    if pod is not None:
        key = field.removesuffix("s") + "Statuses"
        statuses = {each["name"]: each for each in items(pod, "status", key)}
    lines.add(f"{indent}{title}:{'' if containers else ' <none>'}")
    for container in containers:
        lines.add(f"{' ' if indent else ''}{container['name']}:", 1)
        status = statuses.get(container["name"])
        _image(lines, container, status)
        for name, words in (("Command", "command"), ("Args", "args")):
            if container.get(words):
                lines.add(f"{name}:", 2)
                for word in container[words]:
                    for line in str(word).split("\n"):
                        lines.add(line, 3)
        is_old = lines.release.has_old_describe
        if is_old:
            _resources(lines, container)
        if status is not None:
            _states(lines, status)
        if not is_old:
            _resources(lines, container)
        for name, probe in (("Liveness", "livenessProbe"), ("Readiness", "readinessProbe")):
            if container.get(probe):
                lines.field(name, _probe(container[probe], lines.release.is_current), 2)
        if is_old:
            _mounts(lines, container, "Volume Mounts")
            _environment(lines, container, pod, "Environment Variables")
        else:
            _environment(lines, container, pod, "Environment")
            _mounts(lines, container, "Mounts")


def _image(lines: Lines, container: Object, status: Object | None) -> None:
    if status is not None:
        lines.field("Container ID", status.get("containerID") or "", 2)
    lines.field("Image", container["image"], 2)
    if status is not None:
        lines.field("Image ID", status.get("imageID") or "", 2)
    ports = container.get("ports") or ()

    def listed(field: str) -> str:
        texts = []
        for port in ports:
            text = f"{port.get(field) or 0}/{port.get('protocol') or 'TCP'}"
            if port.get("name") and lines.release.is_current:
                text += f" ({port['name']})"
            texts.append(text)
        return ", ".join(texts)

    more = "s" if len(ports) > 1 else ""
    own = listed("containerPort")
    if own or not lines.release.has_old_describe:
        lines.field(f"Port{more}", or_none(own), 2)
    else:
        lines.field("Port", "", 2)
    if not lines.release.has_old_describe:
        lines.field(f"Host Port{more}", or_none(listed("hostPort")), 2)


def _states(lines: Lines, status: Object) -> None:
    _state(lines, "State", status.get("state") or {})
    if dig(status, "lastState", "terminated"):
        _state(lines, "Last State", status["lastState"])
    lines.field("Ready", _MARK[bool(status.get("ready"))], 2)
    lines.field("Restart Count", status.get("restartCount") or 0, 2)


def _state(lines: Lines, title: str, state: Object) -> None:
    if (running := state.get("running")) is not None:
        lines.field(title, "Running", 2)
        lines.field("Started", date(running.get("startedAt")), 3)
        return
    ended = state.get("terminated")
    lines.field(title, "Waiting" if ended is None else "Terminated", 2)
    found = ended or state.get("waiting") or {}
    if found.get("reason"):
        lines.field("Reason", found["reason"], 3)
    if ended is None:
        return
    if ended.get("message"):
        lines.field("Message", ended["message"], 3)
    lines.field("Exit Code", ended.get("exitCode") or 0, 3)
    if ended.get("signal"):
        lines.field("Signal", ended["signal"], 3)
    lines.field("Started", date(ended.get("startedAt")), 3)
    lines.field("Finished", date(ended.get("finishedAt")), 3)


def _resources(lines: Lines, container: Object) -> None:
    for title, field in (("Limits", "limits"), ("Requests", "requests")):
        found = dig(container, "resources", field) or {}
        if found:
            lines.add(f"{title}:", 2)
        for name in sorted(found):
            lines.field(name, found[name], 3)


def _probe(probe: Object, is_current: bool) -> str:
    words = ("successThreshold", "failureThreshold") if is_current else ("#success", "#failure")
    attributes = (
        f"delay={probe.get('initialDelaySeconds') or 0}s timeout={probe.get('timeoutSeconds')}s "
        f"period={probe.get('periodSeconds')}s {words[0]}={probe.get('successThreshold')} "
        f"{words[1]}={probe.get('failureThreshold')}"
    )
    if command := dig(probe, "exec", "command"):
        return f"exec [{' '.join(command)}] {attributes}"
    if http := probe.get("httpGet"):
        scheme = str(http.get("scheme") or "HTTP").lower()
        url = f"{scheme}://{http.get('host') or ''}:{http.get('port')}{http.get('path') or ''}"
        return f"http-get {url} {attributes}"
    if tcp := probe.get("tcpSocket"):
        return f"tcp-socket {tcp.get('host') or ''}:{tcp.get('port')} {attributes}"
    if grpc := probe.get("grpc"):
        return f"grpc <pod>:{grpc.get('port')} {grpc.get('service') or ''} {attributes}"
    return f"unknown {attributes}"


def _environment(lines: Lines, container: Object, pod: Object | None, title: str) -> None:
    if sources := container.get("envFrom"):
        lines.add("Environment Variables from:", 2)
        for each in sources:
            kind, field = (
                ("ConfigMap", "configMapRef") if "configMapRef" in each else ("Secret", "secretRef")
            )
            found = each.get(field) or {}
            prefix = f" with prefix '{each['prefix']}'" if each.get("prefix") else ""
            optional = str(bool(found.get("optional"))).lower()
            lines.add(f"{found.get('name')}\t{kind}{prefix}\tOptional: {optional}", 3)
    variables = container.get("env") or ()
    lines.add(f"{title}:" + ("" if variables else f"\t{NONE}"), 2)
    for variable in variables:
        first, *others = _value(variable, pod).split("\n")
        lines.field(variable["name"], first, 3)
        for line in others:
            lines.add(f"\t{line}", 3)


def _value(variable: Object, pod: Object | None) -> str:
    source = variable.get("valueFrom")
    if source is None:
        return str(variable.get("value") or "")
    if field := source.get("fieldRef"):
        path = str(field["fieldPath"])
        value = dig(pod, *path.split(".")) if pod is not None and "[" not in path else ""
        return f"{value or ''} ({field.get('apiVersion') or 'v1'}:{path})"
    if resource := source.get("resourceFieldRef"):
        return f" ({resource.get('resource')})"
    for field_, what in (("secretKeyRef", "in secret"), ("configMapKeyRef", "of config map")):
        if found := source.get(field_):
            optional = str(bool(found.get("optional"))).lower()
            return (
                f"<set to the key '{found['key']}' {what} '{found['name']}'>\tOptional: {optional}"
            )
    return ""


def _mounts(lines: Lines, container: Object, title: str) -> None:
    mounts = container.get("volumeMounts") or ()
    lines.add(f"{title}:" + ("" if mounts else f"\t{NONE}"), 2)
    for mount in sorted(mounts, key=lambda each: str(each["mountPath"])):
        flags = "ro" if mount.get("readOnly") else "rw"
        if mount.get("subPath"):
            flags += f',path="{mount["subPath"]}"'
        lines.add(f"{mount['mountPath']} from {mount['name']} ({flags})", 3)


def describe_volumes(lines: Lines, spec: Object, indent: str = "") -> None:
    """The volumes of a pod or template."""
    volumes = spec.get("volumes")
    if not volumes:
        if lines.release.has_old_describe:
            lines.add(f"{indent}No volumes.")
        else:
            lines.add(f"{indent}Volumes:\t{NONE}")
        return
    lines.add(f"{indent}Volumes:")
    for volume in volumes:
        lines.add(f"{' ' if indent else ''}{volume['name']}:", 1)
        for title, value in _volume(volume, is_old=lines.release.has_old_describe):
            lines.field(title, value, 2)


def _volume(volume: Object, *, is_old: bool) -> list[tuple[str, Any]]:
    optional: list[tuple[str, Any]]

    def with_optional(source: Object) -> list[tuple[str, Any]]:
        return [] if is_old else [("Optional", str(bool(source.get("optional"))).lower())]

    if (source := volume.get("secret")) is not None:
        optional = with_optional(source)
        text = "Secret (a volume populated by a Secret)"
        return [("Type", text), ("SecretName", source.get("secretName")), *optional]
    if (source := volume.get("configMap")) is not None:
        optional = with_optional(source)
        text = "ConfigMap (a volume populated by a ConfigMap)"
        return [("Type", text), ("Name", source.get("name")), *optional]
    if (source := volume.get("emptyDir")) is not None:
        text = "EmptyDir (a temporary directory that shares a pod's lifetime)"
        size = [] if is_old else [("SizeLimit", source.get("sizeLimit") or "<unset>")]
        return [("Type", text), ("Medium", source.get("medium") or ""), *size]
    if (source := volume.get("hostPath")) is not None:
        text = "HostPath (bare host directory volume)"
        kind = [] if is_old else [("HostPathType", source.get("type") or "")]
        return [("Type", text), ("Path", source.get("path")), *kind]
    if (source := volume.get("persistentVolumeClaim")) is not None:
        text = (
            "PersistentVolumeClaim (a reference to a PersistentVolumeClaim in the same namespace)"
        )
        read_only = str(bool(source.get("readOnly"))).lower()
        return [("Type", text), ("ClaimName", source.get("claimName")), ("ReadOnly", read_only)]
    if (source := volume.get("ephemeral")) is not None:
        return _ephemeral(source)
    if (source := volume.get("projected")) is not None:
        return _projected(source)
    return [("Type", "<unknown>")]


def _ephemeral(source: Object) -> list[tuple[str, Any]]:
    """Capacity and access modes are those of a claim with a volume, which a template has not."""
    template = source.get("volumeClaimTemplate") or {}
    spec, meta = template.get("spec") or {}, template.get("metadata") or {}
    text = (
        "EphemeralVolume (an inline specification for a volume that gets created and deleted "
        "with the pod)"
    )
    return [
        ("Type", text),
        ("StorageClass", spec.get("storageClassName") or ""),
        ("Volume", spec.get("volumeName") or ""),
        ("Labels", format_labels(meta.get("labels"))),
        ("Annotations", format_labels(meta.get("annotations"))),
        ("Capacity", ""),
        ("Access Modes", ""),
        ("VolumeMode", spec.get("volumeMode") or "Filesystem"),
    ]


def _projected(source: Object) -> list[tuple[str, Any]]:
    text = "Projected (a volume that contains injected data from multiple sources)"
    found: list[tuple[str, Any]] = [("Type", text)]
    for each in source.get("sources") or ():
        if "secret" in each:
            found.append(("SecretName", each["secret"].get("name")))
            found.append(("Optional", str(bool(each["secret"].get("optional"))).lower()))
        elif "downwardAPI" in each:
            found.append(("DownwardAPI", "true"))
        elif "configMap" in each:
            found.append(("ConfigMapName", each["configMap"].get("name")))
            found.append(("Optional", str(bool(each["configMap"].get("optional"))).lower()))
        elif "serviceAccountToken" in each:
            seconds = each["serviceAccountToken"].get("expirationSeconds")
            found.append(("TokenExpirationSeconds", seconds))
    return found


def describe_template(lines: Lines, template: Object) -> None:
    """The pod template of a workload."""
    spec = template.get("spec") or {}
    lines.add("Pod Template:")
    lines.labels("Labels", dig(template, "metadata", "labels"), "  ")
    if dig(template, "metadata", "annotations"):
        lines.annotations(template, "  ")
    if spec.get("serviceAccountName"):
        lines.field("Service Account", spec["serviceAccountName"], 1)
    if spec.get("initContainers"):
        describe_containers(lines, "Init Containers", spec, "initContainers", None, "  ")
    describe_containers(lines, "Containers", spec, "containers", None, "  ")
    describe_volumes(lines, spec, "  ")
    if lines.release.is_current:
        if spec.get("priorityClassName"):
            lines.field("Priority Class Name", spec["priorityClassName"], 1)
        lines.labels("Node-Selectors", spec.get("nodeSelector"), "  ")
        lines.many("Tolerations", tolerations(lines, spec), "  ")


def tolerations(lines: Lines, spec: Object) -> list[str]:
    """``node.kubernetes.io/not-ready:NoExecute op=Exists for 300s``, sorted by key."""
    found = []
    for each in sorted(spec.get("tolerations") or (), key=lambda each: str(each.get("key") or "")):
        text = str(each.get("key") or "")
        if each.get("value"):
            text += f"={each['value']}"
        if each.get("effect"):
            text += f":{each['effect']}"
        exists = each.get("operator") == "Exists" and not each.get("value")
        if exists and (lines.release.is_current or not each.get("effect")):
            text += " op=Exists" if text else "op=Exists"
        if each.get("tolerationSeconds") is not None:
            text += f" for {each['tolerationSeconds']}s"
        found.append(text)
    return found
