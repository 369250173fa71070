"""Defaults of a pod's spec (pkg/apis/core/v1/defaults.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.kube.apimachinery.kinds.addresses import disambiguate
from podwire.emulator.kube.apimachinery.objects import dig, omit_empty, set_default, sub

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

_PROBES = ("livenessProbe", "readinessProbe", "startupProbe")
_OPTIONAL = ("hostAliases", "hostIPC", "hostNetwork", "hostPID", "hostname", "subdomain")
_MODE_0644 = 420
_DEFAULT_MODES = ("configMap", "secret", "downwardAPI", "projected")


def _handler(handler: Object) -> None:
    http = handler.get("httpGet")
    if isinstance(http, dict):
        if not http.get("path"):
            http["path"] = "/"
        if not http.get("scheme"):
            http["scheme"] = "HTTP"
    if isinstance(handler.get("grpc"), dict):
        set_default(handler["grpc"], "service", "")


def _container(container: Object) -> None:
    image = str(container.get("image") or "")
    if not container.get("imagePullPolicy"):
        last = image.rsplit("/", 1)[-1]
        tag = last.rpartition(":")[2] if ":" in last else ""
        latest = "@" not in last and tag in ("", "latest")
        container["imagePullPolicy"] = "Always" if latest else "IfNotPresent"
    if not container.get("terminationMessagePath"):
        container["terminationMessagePath"] = "/dev/termination-log"
    if not container.get("terminationMessagePolicy"):
        container["terminationMessagePolicy"] = "File"
    sub(container, "resources")
    for port in container.get("ports") or []:
        if not port.get("protocol"):
            port["protocol"] = "TCP"
    for key in _PROBES:
        probe = container.get(key)
        if isinstance(probe, dict):
            for name, value in (
                ("timeoutSeconds", 1),
                ("periodSeconds", 10),
                ("successThreshold", 1),
                ("failureThreshold", 3),
            ):
                if not probe.get(name):
                    probe[name] = value
            _handler(probe)
    for hook in (container.get("lifecycle") or {}).values():
        if isinstance(hook, dict):
            _handler(hook)
    for env in container.get("env") or []:
        reference = dig(env, "valueFrom", "fieldRef")
        if isinstance(reference, dict) and not reference.get("apiVersion"):
            reference["apiVersion"] = "v1"


def _normalize_handler(handler: Object) -> None:
    for kind in ("httpGet", "tcpSocket"):
        if action := handler.get(kind):
            omit_empty(action, ("port",))
            for header in action.get("httpHeaders") or ():
                set_default(header, "value", "")


def normalize_network(spec: Object) -> None:
    """Write the network fields of a pod as Go would, in place.

    Templates stay as they are: a change would roll out the workloads of a stored cluster again.
    """
    for key in _OPTIONAL:
        if key in spec and not spec[key]:
            del spec[key]
    for key in ("initContainers", "containers"):
        for container in spec.get(key) or ():
            for port in container.get("ports") or ():
                omit_empty(port)
            if not container.get("ports"):
                container.pop("ports", None)
            hooks = (dig(container, "lifecycle", name) for name in ("postStart", "preStop"))
            for handler in filter(None, (*map(container.get, _PROBES), *hooks)):
                _normalize_handler(handler)
    for alias in spec.get("hostAliases") or ():
        omit_empty(alias)
        disambiguate(alias, "ip")
    if config := spec.get("dnsConfig"):
        omit_empty(config, ("value",))
        disambiguate(config, "nameservers")
    if context := spec.get("securityContext"):
        for sysctl in context.get("sysctls") or ():
            set_default(sysctl, "value", "")
        if not context.get("sysctls"):
            context.pop("sysctls", None)


def set_pod_spec_defaults(spec: Object) -> None:
    """Complete the spec of a pod or of a template in place."""
    for key, value in (
        ("restartPolicy", "Always"),
        ("dnsPolicy", "ClusterFirst"),
        ("schedulerName", "default-scheduler"),
    ):
        if not spec.get(key):
            spec[key] = value
    set_default(spec, "terminationGracePeriodSeconds", 30)
    sub(spec, "securityContext")
    if spec.get("serviceAccountName"):
        set_default(spec, "serviceAccount", spec["serviceAccountName"])
    elif spec.get("serviceAccount"):
        spec["serviceAccountName"] = spec["serviceAccount"]
    for key in ("initContainers", "containers", "ephemeralContainers"):
        for container in spec.get(key) or []:
            _container(container)
    for volume in spec.get("volumes") or []:
        if set(volume) <= {"name"}:
            volume["emptyDir"] = {}
        for source in _DEFAULT_MODES:
            if isinstance(volume.get(source), dict):
                set_default(volume[source], "defaultMode", _MODE_0644)
        template = dig(volume, "ephemeral", "volumeClaimTemplate")
        if isinstance(template, dict):
            set_default(sub(template, "spec"), "volumeMode", "Filesystem")
        if isinstance(volume.get("hostPath"), dict):
            set_default(volume["hostPath"], "type", "")
