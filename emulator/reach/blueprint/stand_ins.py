"""Reduces a pod to what the network sees of it; pure."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery.objects import copy_json, dig, items, sub
from podwire.emulator.kube.client.meta import labels_of
from podwire.emulator.kube.client.placement import untolerated_taint
from podwire.emulator.reach.blueprint.dns import HTTP_PORTS
from podwire.emulator.reach.blueprint.nodes import ADDED_TAINT, PREFERRED, REQUIRED

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.reach.blueprint.dns import Dns
    from podwire.emulator.reach.blueprint.workloads import Workload

IMAGE: Final = "podwire/stand-in:1"
_KEPT: Final = (
    *("affinity", "nodeName", "nodeSelector", "tolerations", "topologySpreadConstraints"),
    *("dnsConfig", "dnsPolicy", "hostAliases", "hostname", "setHostnameAsFQDN", "subdomain"),
    *("hostNetwork", "serviceAccountName"),
)
_PORT_FIELDS: Final = ("name", "containerPort", "protocol", "hostPort", "hostIP")
# What the Pod Security Standard "restricted" demands.
_RESTRICTED: Final = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]},
    "runAsNonRoot": True,
    "runAsUser": 65535,
    "seccompProfile": {"type": "RuntimeDefault"},
}


@dataclass(frozen=True)
class StandIns:
    """What stand-ins depend on: the Services by namespace, and the nodes' names in the cluster."""

    services: Mapping[str, Sequence[Object]]
    dns: Dns | None
    node_names: Mapping[str, str]
    added_node: str
    is_restricted: bool

    def spec(self, workload: Workload, template: Object) -> Object:
        """Return the spec that replaces that of a pod or a template."""
        given, namespace, preferred = template["spec"], workload.namespace, workload.preferred
        spec = {key: copy_json(given[key]) for key in _KEPT if given.get(key)}
        spec.setdefault("serviceAccountName", given.get("serviceAccount") or "default")
        spec |= {"automountServiceAccountToken": False, "enableServiceLinks": False}
        if "nodeName" in spec:
            spec["nodeName"] = self.node_names[spec["nodeName"]]
        elif self.added_node and not untolerated_taint(items(spec, "tolerations"), [ADDED_TAINT]):
            required = sub(sub(sub(spec, "affinity"), "nodeAffinity"), REQUIRED)
            away = {"key": "metadata.name", "operator": "NotIn", "values": [self.added_node]}
            for term in required.setdefault("nodeSelectorTerms", [{}]):
                term["matchFields"] = [*items(term, "matchFields"), away]
        if preferred:
            on = ({"key": "metadata.name", "operator": "In", "values": [e]} for e in preferred)
            terms = [{"weight": 100, "preference": {"matchFields": [each]}} for each in on]
            sub(sub(spec, "affinity"), "nodeAffinity")[PREFERRED] = terms
        sidecars = (e for e in items(given, "initContainers") if e.get("restartPolicy") == "Always")
        containers = spec["containers"] = [*map(_container, (*given["containers"], *sidecars))]
        listening = [_declared(each) for each in containers]
        listening[0] |= {*self._targets(workload, labels_of(template))}.difference(*listening)
        for container, ports in zip(containers, listening, strict=True):
            container["args"] = _arguments(ports)
        if self.dns is not None and (port := self.dns.port_in(namespace, template)):
            own = {(port, "UDP"), *((each, "TCP") for each in (port, *HTTP_PORTS))}
            at = next((at for at, ports in enumerate(listening) if (port, "UDP") in ports), 0)
            for container, ports in zip(containers, listening, strict=True):
                container["args"] = _arguments(ports - own)
            if rest := containers[at]["args"]:
                containers.append({"name": "podwire-stand-in", "image": IMAGE, "args": rest})
            self.dns.serve(spec, containers[at], port)
        for container in containers if self.is_restricted else ():
            container["securityContext"] = _RESTRICTED
        return spec

    def _targets(self, workload: Workload, labels: Mapping[str, str]) -> Iterator[tuple[int, str]]:
        """Yield the numeric target ports of the Services that select a pod."""
        for service in self.services.get(workload.namespace, ()):
            selector = dig(service, "spec", "selector") or {}
            missing = selector.items() - labels.items()
            if selector and all(
                key not in labels and _may_get(workload, key, value) for key, value in missing
            ):
                for port in items(service, "spec", "ports"):
                    if isinstance(target := port.get("targetPort") or port["port"], int):
                        yield target, port.get("protocol") or "TCP"


def _may_get(workload: Workload, key: str, value: str) -> bool:
    """Whether the controller adds a label to one of its pods."""
    if key.endswith(("/pod-name", "job-name")):
        return workload.name in (value, value.rpartition("-")[0])
    return key.endswith("/pod-index") and workload.kind == "StatefulSet"


def _container(given: Object) -> Object:
    ports = [{key: e[key] for key in _PORT_FIELDS if e.get(key)} for e in items(given, "ports")]
    return {"name": given["name"], "image": IMAGE, "ports": ports}


def _declared(container: Object) -> set[tuple[int, str]]:
    return {(each["containerPort"], each.get("protocol", "TCP")) for each in container["ports"]}


def _arguments(ports: set[tuple[int, str]]) -> list[str]:
    return [f"{port}/{protocol.lower()}" for port, protocol in sorted(ports) if protocol != "SCTP"]
