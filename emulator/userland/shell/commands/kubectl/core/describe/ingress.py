"""The description of an Ingress."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.userland.shell.commands.kubectl.core.describe.service import (
    SERVICE_LABEL,
    ready_endpoints,
)
from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import (
    NONE,
    describe_events,
    or_none,
)

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.describe.text import Lines, Related

_DEFAULT: Final = "<default>"


def describe_ingress(lines: Lines, ingress: Object, related: Related) -> None:
    """Describe the rules, with the ready endpoints of each backend."""
    metadata, spec = ingress["metadata"], ingress.get("spec") or {}
    lines.field("Name", metadata["name"])
    lines.labels("Labels", metadata.get("labels"))
    lines.field("Namespace", metadata["namespace"])
    balancers = items(ingress, "status", "loadBalancer", "ingress")
    addresses = {each.get("ip") or each.get("hostname") for each in balancers}
    lines.field("Address", ",".join(sorted(filter(None, addresses))))
    lines.field("Ingress Class", or_none(spec.get("ingressClassName")))
    default = _backend(spec["defaultBackend"], related) if "defaultBackend" in spec else _DEFAULT
    lines.field("Default backend", default)
    if spec.get("tls"):
        lines.add("TLS:")
    for entry in items(spec, "tls"):
        action = f"{entry['secretName']} terminates" if entry.get("secretName") else "SNI routes"
        lines.add(f"{action} {','.join(entry.get('hosts') or ())}", 1)
    lines.add("Rules:")
    lines.columns("Host", "Path", "Backends")
    rules = [rule for rule in items(spec, "rules") if rule.get("http")]
    for rule in rules:
        lines.add(f"{rule.get('host') or '*'}\t", 1)
        for path in items(rule, "http", "paths"):
            lines.add(f"\t{path.get('path', '')} \t{_backend(path['backend'], related)}", 2)
    if not rules:
        lines.add(f"*\t*\t{default}", 1)
    lines.annotations(ingress)
    describe_events(lines, related)


def _backend(backend: Object, related: Related) -> str:
    """Return a text such as ``web:80 (10.2.0.4:8080)``."""
    if resource := backend.get("resource"):
        group = or_none(resource.get("apiGroup"))
        return f"APIGroup: {group}, Kind: {resource['kind']}, Name: {resource['name']}"
    name = backend["service"]["name"]
    port = dig(backend, "service", "port", "number") or dig(backend, "service", "port", "name")
    service = next((each for each in related.services if each["metadata"]["name"] == name), None)
    if service is None:
        return f'{name}:{port} (<error: services "{name}" not found>)'
    ports = items(service, "spec", "ports")
    names = [each.get("name", "") for each in ports if port in (each["port"], each.get("name"))]
    slices = [
        each for each in related.endpoints if dig(each, "metadata", "labels", SERVICE_LABEL) == name
    ]
    endpoints = ready_endpoints(slices, names[-1] if names else "") if slices else NONE
    return f"{name}:{port} ({endpoints})"
