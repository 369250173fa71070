"""Finds cluster DNS in the user's manifests, and builds the objects that are missing.

Policies select the DNS pods by their labels and ports, so the emulated CoreDNS must look like the
user's.  If the manifests have DNS pods, CoreDNS runs in them.  Otherwise this module adds a
Deployment that fits their DNS Service, or the usual Service of Kubernetes.  It is pure.

CoreDNS gets the input's Corefile if there is one; see ``corefile``.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.clusterdns import core as coredns
from podwire.apps.reach.blueprint.corefile import (
    DEFAULT_USED,
    KEY,
    Corefile,
    adapted,
    find_source,
)
from podwire.apps.reach.blueprint.workloads import Workload
from podwire.apps.reach.inputs.model import is_exported
from podwire.emulator.host.control.dns_review import DEFAULT_DOMAIN
from podwire.emulator.kube.apimachinery.hostports import container_ports
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.meta import key_of, labels_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.apps.reach.blueprint.differences import Differences
    from podwire.apps.reach.inputs.model import Inputs
    from podwire.emulator.kube.apimachinery.objects import Object

PORT: Final = 53
# The ports of the Corefile's health, ready and prometheus.
HTTP_PORTS: Final = (8080, 8181, 9153)
# The distributions' Services, each with the labels of its pods and their port.
_USUAL: Final = {
    "kube-system/kube-dns": ({"k8s-app": "kube-dns"}, PORT),
    "openshift-dns/dns-default": ({"dns.operator.openshift.io/daemonset-dns": "default"}, 5353),
}
_CONFIG_MAP: Final = "podwire-dns"
# The first zone of the plugin ``kubernetes`` in a Corefile.
_ZONE: Final = re.compile(r"^\s*kubernetes +([a-z0-9][-a-z0-9.]*[a-z0-9])", re.MULTILINE)


@dataclass(frozen=True)
class Dns:
    """The Service of cluster DNS; ``added`` is its workload if the input has none."""

    service: Object
    domain: str
    added: Workload | None = None
    # The input's Corefile; None if CoreDNS gets the default one.
    corefile: Corefile | None = None
    # The labels and the port of a dump's DNS pods, if the Service's selector or named target port
    # does not match them.
    missed: tuple[Mapping[str, str], int] | None = None

    @property
    def _config_map(self) -> str:
        return self.corefile.name if self.corefile else _CONFIG_MAP

    def port_in(self, namespace: str, template: Object) -> int:
        """Return the port at which a pod must answer queries; 0 if it is no DNS pod."""
        if namespace != namespace_of(self.service):
            return 0
        if self.missed:
            labels, number = self.missed
            return number if service_selects(labels, labels_of(template)) else 0
        if not service_selects(self.service["spec"].get("selector"), labels_of(template)):
            return 0
        target = _target_port(self.service)
        if isinstance(target, int):
            return target
        for port in container_ports(template["spec"]):
            if port.get("name") == target:
                return int(port["containerPort"])
        return 0

    def serve(self, spec: Object, container: Object, port: int) -> None:
        """Turn a stand-in container of a pod's ``spec`` into a CoreDNS that listens on a port."""
        usual = _installed("Deployment")["spec"]["template"]["spec"]
        for key in ("image", "args", "volumeMounts"):
            container[key] = usual["containers"][0][key]
        container["env"] = [{"name": "DNS_PORT", "value": str(port)}]
        if self.corefile and port not in self.corefile.ports:
            port = self.corefile.ports[0]  # The Service has a wrong target port.
        container["readinessProbe"] = {"tcpSocket": {"port": port}, "periodSeconds": 1}
        spec["volumes"] = [
            {"name": usual["volumes"][0]["name"], "configMap": {"name": self._config_map}}
        ]
        spec |= {"dnsPolicy": "Default", "automountServiceAccountToken": True}

    def objects(self) -> list[Object]:
        """Return the Corefile, and the permissions that CoreDNS needs with RBAC."""
        namespace = namespace_of(self.service)
        text = coredns.COREFILE.replace(DEFAULT_DOMAIN, self.domain).replace(
            ".:53", ".:{$DNS_PORT}"
        )
        config = _installed("ConfigMap") | {
            "data": self.corefile.data if self.corefile else {KEY: text}
        }
        config["metadata"] = {"name": self._config_map, "namespace": namespace}
        group = {"kind": "Group", "name": f"system:serviceaccounts:{namespace}"}
        return [
            config,
            _installed("ClusterRole"),
            _installed("ClusterRoleBinding") | {"subjects": [group]},
        ]


def find_dns(
    services: Sequence[Object], workloads: Sequence[Workload], config_maps: Sequence[Object]
) -> Dns:
    """Return cluster DNS; its Service is one of ``services`` if the input has it."""
    domain = _domain(config_maps)
    given = list(filter(_is_cluster_dns, services))
    if given:
        candidates = [min(given, key=lambda service: key_of(service) not in _USUAL)]
    else:
        # The input may have the pods of a distribution's DNS without their Service.
        candidates = [_service(key, selector, port) for key, (selector, port) in _USUAL.items()]
    for service in candidates:
        dns = Dns(service, domain)
        if any(_pods_of(dns, workloads)):
            return dns
    if is_exported(candidates[0]):
        dns = Dns(candidates[0], domain, missed=_USUAL.get(key_of(candidates[0])))
        if any(_pods_of(dns, workloads)):
            return dns
    return Dns(candidates[0], domain, added=_added_workload(candidates[0], workloads))


def with_corefile(
    dns: Dns, inputs: Inputs, workloads: Sequence[Workload], differences: Differences
) -> Dns:
    """Return cluster DNS with the input's Corefile, if it has a usable one."""
    namespace = namespace_of(dns.service)
    config_maps = {}
    for document in inputs.references:
        if document.object["kind"] == "ConfigMap" and namespace_of(document.object) == namespace:
            config_maps[name_of(document.object)] = document.object
    pod: Object = next(_pods_of(dns, workloads), {"spec": {}})
    source = find_source(pod["spec"], config_maps)
    if inputs.is_dump and dns.domain != DEFAULT_DOMAIN:
        differences.add(f"The kubelets are assumed to use the Corefile's domain {dns.domain}")
    if source is None:
        if inputs.is_dump:
            differences.add(DEFAULT_USED, "the dump has none for its DNS pods")
        return dns

    corefile = adapted(source, dns.service["spec"]["clusterIP"], differences)
    if corefile and dns.added:
        port = dns.port_in(namespace, dns.added.templates[0])
        if port not in corefile.ports:
            differences.add(DEFAULT_USED, f"ConfigMap {source.name} does not serve port {port}")
            return dns
    return replace(dns, corefile=corefile)


def _domain(config_maps: Sequence[Object]) -> str:
    """Return the cluster's domain according to the input's Corefiles, or else the default."""
    corefiles = "\n".join(dig(obj, "data", "Corefile") or "" for obj in config_maps)
    zone = _ZONE.search(corefiles)
    if zone and not zone[1].endswith(".arpa"):
        return zone[1]
    return DEFAULT_DOMAIN


def _pods_of(dns: Dns, workloads: Sequence[Workload]) -> Iterator[Object]:
    """Yield the input's pods and templates of cluster DNS."""
    for workload in workloads:
        for template in workload.templates:
            if dns.port_in(workload.namespace, template):
                yield template


def _added_workload(service: Object, workloads: Sequence[Workload]) -> Workload:
    """Return a Deployment of CoreDNS whose pods fit a Service's selector and target port."""
    deployment = _installed("Deployment")
    labels = service["spec"]["selector"]
    deployment["spec"]["selector"] = {"matchLabels": labels}
    template = deployment["spec"]["template"]
    template["metadata"] = {"labels": labels}
    template["spec"]["tolerations"] = [{"operator": "Exists", "effect": "NoSchedule"}]
    del template["spec"]["nodeSelector"]

    target = _target_port(service)
    _, usual_port = _USUAL.get(key_of(service), ({}, PORT))
    for port in _dns_ports(template["spec"]["containers"][0]):
        port["containerPort"] = target if isinstance(target, int) else usual_port
        if isinstance(target, str) and port["protocol"] == "UDP":
            port["name"] = target

    namespace = namespace_of(service)
    taken_names = {workload.name for workload in workloads if workload.namespace == namespace}
    name = _CONFIG_MAP if "coredns" in taken_names else "coredns"
    return Workload(namespace, "Deployment", name, origin="cluster DNS", source=deployment)


def _is_cluster_dns(service: Object) -> bool:
    """Return whether a Service has a name of cluster DNS, a selector, an address and port 53."""
    is_named = key_of(service) in _USUAL
    if namespace_of(service) == coredns.NAMESPACE:
        has_label = labels_of(service).get("k8s-app") == "kube-dns"
        is_named = is_named or has_label or "coredns" in name_of(service)
    is_usable = service["spec"].get("selector") and service["spec"].get("clusterIP") != "None"
    return bool(is_named and is_usable and _target_port(service))


def _target_port(service: Object) -> int | str:
    """Return the target port of a Service's UDP port 53; 0 without one."""
    for port in items(service, "spec", "ports"):
        if port["port"] == PORT and port.get("protocol") == "UDP":
            return port.get("targetPort") or PORT
    return 0


def _service(key: str, selector: Mapping[str, str], target_port: int) -> Object:
    """Return a Service of cluster DNS; ``key`` is its NAMESPACE/NAME."""
    namespace, name = key.split("/")
    usual = _installed("Service")
    ports = [port | {"targetPort": target_port} for port in _dns_ports(usual["spec"])]
    metadata = {"name": name, "namespace": namespace, "labels": dict(selector)}
    return usual | {"metadata": metadata, "spec": {"selector": dict(selector), "ports": ports}}


def _dns_ports(owner: Object) -> list[Object]:
    """Return the ports for UDP and TCP of the usual container or Service, without metrics."""
    return items(owner, "ports")[:2]


def _installed(kind: str) -> Object:
    """Return a new copy of one of the objects with which Podwire installs CoreDNS."""
    return next(entry.obj for entry in coredns.installed("") if entry.obj["kind"] == kind)
