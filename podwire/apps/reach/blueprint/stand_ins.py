"""Reduces a pod to what the network sees of it; pure.

A stand-in keeps the pod's placement, DNS settings, account and ports.  Each of its containers runs
one small image, which listens on the ports in its arguments, such as ``80/tcp``.  Images,
environments, volumes and everything else that may be private are left out.  Only cluster DNS and
ingress-nginx are replaced with their emulations instead.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from podwire.apps.reach.blueprint import ingresses
from podwire.apps.reach.blueprint.dns import HTTP_PORTS
from podwire.apps.reach.blueprint.nodes import ADDED_TAINT, PREFERRED, REQUIRED, node_name_term
from podwire.apps.reach.blueprint.placement import relax
from podwire.apps.reach.blueprint.readiness import stopped_containers
from podwire.apps.reach.blueprint.target_ports import numeric_targets
from podwire.emulator.host.oci.core.references import AUTO_STAND_IN
from podwire.emulator.kube.apimachinery.label_index import SelectorsByLabel
from podwire.emulator.kube.apimachinery.objects import copy_json, dig, items, namespace_of, sub
from podwire.emulator.kube.client.meta import labels_of
from podwire.emulator.kube.client.placement import untolerated_taint

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

    from podwire.apps.reach.blueprint.dns import Dns
    from podwire.apps.reach.blueprint.target_ports import Port, WorkloadPort
    from podwire.apps.reach.blueprint.workloads import Workload
    from podwire.emulator.kube.apimachinery.label_index import Label
    from podwire.emulator.kube.apimachinery.objects import Object

IMAGE: Final = "podwire/stand-in:1"
_KEPT: Final = (
    *("affinity", "nodeName", "nodeSelector", "tolerations", "topologySpreadConstraints"),
    *("dnsConfig", "dnsPolicy", "hostAliases", "hostname", "subdomain"),
    *("hostNetwork", "serviceAccountName"),
)
_PORT_FIELDS: Final = ("name", "containerPort", "protocol", "hostPort", "hostIP")
# The ends of the keys of labels that controllers add to pods.
_ADDED_LABELS: Final = ("/pod-name", "job-name", "/pod-index")
# What the Pod Security Standard "restricted" demands.
RESTRICTED: Final = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]},
    "runAsNonRoot": True,
    "runAsUser": 65535,
    "seccompProfile": {"type": "RuntimeDefault"},
}


@dataclass(frozen=True)
class StandIns:
    """Creates the specs of stand-ins for one cluster."""

    # The result of ``index_services``.
    services: Mapping[str, SelectorsByLabel[Object]]
    dns: Dns | None
    # The name in the cluster for each node's name in the input.
    node_names: Mapping[str, str]
    # The node that was added for the API server, or "".
    added_node: str
    # Whether the stand-ins must satisfy the Pod Security Standard "restricted".
    is_restricted: bool
    has_assumed_nodes: bool
    # Whether the stand-ins also listen on the ports of Services that are created later.
    follows_services: bool
    # The target ports of Services on which they do not listen.
    closed_ports: Collection[WorkloadPort]
    # Whether the pods of ingress-nginx run its emulation instead of a stand-in.
    serves_ingresses: bool

    def spec(self, workload: Workload, template: Object) -> Object:
        """Return the spec that replaces that of a pod or a template."""
        given = template["spec"]
        spec = {key: copy_json(given[key]) for key in _KEPT if given.get(key)}
        spec.setdefault("serviceAccountName", given.get("serviceAccount") or "default")
        spec |= {"automountServiceAccountToken": False, "enableServiceLinks": False}
        if self.has_assumed_nodes or workload.is_idle:
            relax(spec)
        self._place(spec, workload.preferred)

        containers = spec["containers"] = list(map(_container, _lasting_containers(given)))
        listening = list(map(_declared_ports, containers))
        # A program also listens on the ports to which Services send, even if it declares none.
        targets = set(self._target_ports(workload, labels_of(template)))
        closed = {port for port in targets if (workload.full_name, *port) in self.closed_ports}
        listening[0] |= targets.difference(closed, *listening)
        stopped = stopped_containers(template)
        for container, ports in zip(containers, listening, strict=True):
            if container["name"] in stopped:
                ports.clear()
            container["args"] = _arguments(ports)
            # This image would open the ports that must stay closed.
            if self.follows_services and not closed and not stopped:
                container["image"] = AUTO_STAND_IN

        if self.dns is not None and (port := self.dns.port_in(workload.namespace, template)):
            own = [(port, "UDP"), *((number, "TCP") for number in (port, *HTTP_PORTS))]
            self.dns.serve(spec, _vacate(spec, listening, own), port)
        elif self.serves_ingresses and ingresses.runs_controller(template):
            own = [(number, "TCP") for number in ingresses.PORTS]
            ingresses.serve(spec, _vacate(spec, listening, own), template)
        if self.is_restricted:
            for container in containers:
                container["securityContext"] = RESTRICTED
        return spec

    def _place(self, spec: Object, preferred_nodes: Sequence[str]) -> None:
        """Adapt a spec's node name and affinity to the cluster's nodes."""
        if "nodeName" in spec:
            spec["nodeName"] = self.node_names[spec["nodeName"]]
            # The kubelet would reject the pod for labels that this cluster's node may lack.
            spec.pop("nodeSelector", None)
            spec.get("affinity", {}).pop("nodeAffinity", None)
        elif self.added_node and _notices_added_node(spec):
            required = sub(_node_affinity(spec), REQUIRED)
            elsewhere = node_name_term("NotIn", self.added_node)
            for term in required.setdefault("nodeSelectorTerms", [{}]):
                term["matchFields"] = [*items(term, "matchFields"), elsewhere]
            for constraint in items(spec, "topologySpreadConstraints"):
                # With the policy Ignore, the added node would count as an empty domain.
                constraint.pop("nodeAffinityPolicy", None)
        if preferred_nodes:
            terms = []
            for node in preferred_nodes:
                preference = {"matchFields": [node_name_term("In", node)]}
                terms.append({"weight": 100, "preference": preference})
            _node_affinity(spec)[PREFERRED] = terms

    def _target_ports(self, workload: Workload, labels: Mapping[str, str]) -> Iterator[Port]:
        """Yield the numeric target ports of the Services that select a pod."""
        services = self.services.get(workload.namespace)
        for service in services.candidates(labels) if services else ():
            if _may_select(dig(service, "spec", "selector") or {}, workload, labels):
                yield from numeric_targets(service)


def index_services(services: Iterable[Object]) -> dict[str, SelectorsByLabel[Object]]:
    """Index Services by their namespace, and by the labels that they require of a template."""
    by_namespace: dict[str, list[tuple[Object, list[Label]]]] = defaultdict(list)
    for service in services:
        selector = dig(service, "spec", "selector") or {}
        required = [(key, selector[key]) for key in selector if not key.endswith(_ADDED_LABELS)]
        by_namespace[namespace_of(service)].append((service, required))
    return {namespace: SelectorsByLabel(group) for namespace, group in by_namespace.items()}


def _notices_added_node(spec: Object) -> bool:
    """Return whether a pod tolerates the added node's taint, or counts it as a place to spread."""
    if spec.get("topologySpreadConstraints"):
        return True
    return not untolerated_taint(items(spec, "tolerations"), [ADDED_TAINT])


def _node_affinity(spec: Object) -> Object:
    """Return a spec's node affinity, which is added if it is missing."""
    return sub(sub(spec, "affinity"), "nodeAffinity")


def _vacate(spec: Object, listening: Sequence[set[Port]], needed: Sequence[Port]) -> Object:
    """Free the ports that an emulated program needs, and return the container for that program.

    ``listening`` has the ports of each container.  The one with the first needed port is returned,
    and a new stand-in takes its other ports.
    """
    containers: list[Object] = spec["containers"]
    with_first_port = []
    for container, ports in zip(containers, listening, strict=True):
        container["args"] = _arguments(ports.difference(needed))
        if needed[0] in ports:
            with_first_port.append(container)
    replaced = (with_first_port or containers)[0]
    if other_ports := replaced["args"]:
        containers.append({"name": "podwire-stand-in", "image": IMAGE, "args": other_ports})
    return replaced


def _may_select(selector: Mapping[str, str], workload: Workload, labels: Mapping[str, str]) -> bool:
    """Return whether a selector matches a template's labels, with those that its pods may get."""
    for key, value in selector.items() - labels.items():
        if key in labels or not _may_get(workload, key, value):
            return False
    return bool(selector)


def _may_get(workload: Workload, key: str, value: str) -> bool:
    """Return whether the controller of a workload adds a label to one of its pods."""
    if key.endswith("/pod-index"):
        return workload.kind == "StatefulSet"
    return key.endswith(_ADDED_LABELS) and workload.name in (value, value.rpartition("-")[0])


def _lasting_containers(spec: Object) -> Iterator[Object]:
    """Yield a pod's containers and its sidecars, which are init containers that keep running."""
    yield from spec["containers"]
    for container in items(spec, "initContainers"):
        if container.get("restartPolicy") == "Always":
            yield container


def _container(given: Object) -> Object:
    ports = []
    for port in items(given, "ports"):
        ports.append({key: port[key] for key in _PORT_FIELDS if port.get(key)})
    return {"name": given["name"], "image": IMAGE, "ports": ports}


def _declared_ports(container: Object) -> set[Port]:
    return {(port["containerPort"], port.get("protocol", "TCP")) for port in container["ports"]}


def _arguments(ports: set[Port]) -> list[str]:
    """Return the arguments that make a stand-in listen on ports; SCTP is not emulated."""
    return [f"{port}/{protocol.lower()}" for port, protocol in sorted(ports) if protocol != "SCTP"]
