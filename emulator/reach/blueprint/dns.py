"""Finds the input's cluster DNS, and adds what it lacks; pure."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.clusterdns import core as coredns
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.client.meta import key_of, labels_of
from podwire.emulator.reach.blueprint.workloads import Workload
from podwire.emulator.userland.dns.core.checks import DOMAIN

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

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


@dataclass(frozen=True)
class Dns:
    """The Service of cluster DNS; ``added`` is its workload if the input has none."""

    service: Object
    domain: str
    added: Workload | None = None

    def port_in(self, namespace: str, template: Object) -> int:
        """Return the port at which a pod must answer queries; 0 if it is no DNS pod."""
        selector = self.service["spec"].get("selector")
        if namespace != namespace_of(self.service) or not service_selects(
            selector, labels_of(template)
        ):
            return 0
        target = _target(self.service)
        declared = (
            e for each in items(template, "spec", "containers") for e in items(each, "ports")
        )
        named = (each["containerPort"] for each in declared if each.get("name") == target)
        return target if isinstance(target, int) else next(named, 0)

    def serve(self, spec: Object, container: Object, port: int) -> None:
        """Make a stand-in container a CoreDNS."""
        usual = _installed("Deployment")["spec"]["template"]["spec"]
        container |= {key: usual["containers"][0][key] for key in ("image", "args", "volumeMounts")}
        container["env"] = [{"name": "DNS_PORT", "value": str(port)}]
        container["readinessProbe"] = {"tcpSocket": {"port": port}, "periodSeconds": 1}
        spec["volumes"] = [
            {"name": usual["volumes"][0]["name"], "configMap": {"name": _CONFIG_MAP}}
        ]
        spec |= {"dnsPolicy": "Default", "automountServiceAccountToken": True}

    def objects(self) -> list[Object]:
        """Return the Corefile, and the permissions that CoreDNS needs with RBAC."""
        namespace = namespace_of(self.service)
        text = coredns.COREFILE.replace(DOMAIN, self.domain).replace(".:53", ".:{$DNS_PORT}")
        config = _installed("ConfigMap") | {"data": {"Corefile": text}}
        config["metadata"] = {"name": _CONFIG_MAP, "namespace": namespace}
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
    corefiles = "\n".join(dig(each, "data", "Corefile") or "" for each in config_maps)
    named = re.search(r"^\s*kubernetes +([a-z0-9][-a-z0-9.]*[a-z0-9])", corefiles, re.MULTILINE)
    domain = named[1] if named and not named[1].endswith(".arpa") else DOMAIN
    given = sorted(filter(_is_cluster_dns, services), key=lambda each: key_of(each) not in _USUAL)
    candidates = given[:1] or [_service(key, *each) for key, each in _USUAL.items()]
    for dns in (Dns(service, domain) for service in candidates):
        if any(dns.port_in(e.namespace, template) for e in workloads for template in e.templates):
            return dns
    service = candidates[0]
    namespace, target = namespace_of(service), _target(service)
    source = _installed("Deployment")
    template, labels = source["spec"]["template"], service["spec"]["selector"]
    source["spec"]["selector"], template["metadata"] = {"matchLabels": labels}, {"labels": labels}
    template["spec"]["tolerations"] = [{"operator": "Exists", "effect": "NoSchedule"}]
    del template["spec"]["nodeSelector"]
    for port in template["spec"]["containers"][0]["ports"][:2]:
        port["containerPort"] = (
            target if isinstance(target, int) else _USUAL.get(key_of(service), ({}, PORT))[1]
        )
        if isinstance(target, str) and port["protocol"] == "UDP":
            port["name"] = target
    is_taken = any((each.namespace, each.name) == (namespace, "coredns") for each in workloads)
    name = _CONFIG_MAP if is_taken else "coredns"
    return Dns(service, domain, Workload(namespace, "Deployment", name, "cluster DNS", source))


def _is_cluster_dns(service: Object) -> bool:
    is_named = namespace_of(service) == coredns.NAMESPACE and (
        "coredns" in name_of(service) or labels_of(service).get("k8s-app") == "kube-dns"
    )
    is_usable = service["spec"].get("selector") and service["spec"].get("clusterIP") != "None"
    return bool((is_named or key_of(service) in _USUAL) and is_usable and _target(service))


def _target(service: Object) -> int | str:
    """Return the target port of a Service's UDP port 53; 0 without one."""
    ports = (
        e
        for e in items(service, "spec", "ports")
        if (e["port"], e.get("protocol")) == (PORT, "UDP")
    )
    return next((each.get("targetPort") or PORT for each in ports), 0)


def _service(key: str, selector: Mapping[str, str], target: int) -> Object:
    namespace, name = key.split("/")
    ports = [each | {"targetPort": target} for each in _installed("Service")["spec"]["ports"][:2]]
    metadata = {"name": name, "namespace": namespace, "labels": dict(selector)}
    return _installed("Service") | {
        "metadata": metadata,
        "spec": {"selector": dict(selector), "ports": ports},
    }


def _installed(kind: str) -> Object:
    return next(each.obj for each in coredns.installed("") if each.obj["kind"] == kind)
