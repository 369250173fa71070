"""Gives the reasons why a failed connection may be no fault in the user's real cluster.

A finding fails a pull request, so it must not rest on anything that Podwire has assumed, nor on a
need that the manifests do not show.  Each method of ``Doubts`` returns one such reason, or "" if
the fault is certain.  With a reason, ``Faults`` turns the finding into a remark.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.apps.reach.blueprint.workloads import find_workloads
from podwire.apps.reach.core.ends import workload_of
from podwire.apps.reach.core.intentions import (
    API_PORTS,
    RARE_API_PORTS,
    implies_lookups,
    may_allow_other_dns,
    names_api_proxy,
)
from podwire.apps.reach.core.ranges import Ranges, port_number, union
from podwire.apps.reach.core.services import flow
from podwire.apps.reach.core.table import BLOCKED
from podwire.diagnosis.core.policies.evaluation import end_at, policies_of
from podwire.diagnosis.core.views.objects import selected_pods
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.meta import annotations_of, labels_of
from podwire.emulator.net.addr import format_ip, parse_ip

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from podwire.agents.networkpolicy.core.model import Rule
    from podwire.apps.reach.core.ends import End
    from podwire.apps.reach.core.services import Frontend
    from podwire.apps.reach.survey import Survey
    from podwire.emulator.kube.apimachinery.objects import Object

# Helm runs these hooks while the chart's policies do not exist.
_UNPROTECTED_HOOKS: Final = frozenset({"pre-install", "post-delete"})
# The Service ``kubernetes`` of kubeadm, k3s, EKS and OpenShift.  Policies see only the address
# behind it, so a rule for one of these is a mistake.
_API_CLUSTER_IPS: Final = union(
    Ranges.single(parse_ip(address))
    for address in ("10.96.0.1", "10.43.0.1", "10.100.0.1", "172.20.0.1", "172.30.0.1")
)
_ASSUMED_NODES: Final = "the nodes are only assumed"


class Doubts:
    """The doubts about the results of a survey that has run."""

    def __init__(self, survey: Survey) -> None:
        self._survey = survey
        self._lab = lab = survey.lab
        self._assumed = lab.blueprint.assumed
        # The input's workloads, by their names in a report.
        self.workloads = {
            f"{workload.namespace}/{workload.label}": workload
            for workload in find_workloads(lab.inputs.documents)
        }
        # The workloads with a pod for which the scheduler found no node.
        self._unscheduled = {
            workload_of(pod) for pod in lab.evidence.all("Pod") if not pod["spec"].get("nodeName")
        }
        # The clients with a connection, now or earlier: a workload that a change cuts off was not
        # meant to be isolated.
        self._sources = {source for source, _ in (*survey.table.pairs, *survey.earlier.pairs)}

    # Workloads

    def about_running(self, name: str) -> str:
        """Return why a workload may never run while the input's policies apply."""
        workload = self.workloads[name]
        if workload.is_idle:
            return "it is suspended or has no replicas"
        hooks = annotations_of(workload.source or workload.pods[0]).get("helm.sh/hook", "")
        if _UNPROTECTED_HOOKS.issuperset(hook.strip() for hook in hooks.split(",")):
            return "Helm runs it only while the chart's other objects do not exist"
        return ""

    def about_placement(self, name: str) -> str:
        """Return why a pod of a workload that does not run here may run in the real cluster."""
        if self._assumed.nodes and name in self._unscheduled:
            return _ASSUMED_NODES
        return self.about_running(name)

    def about_endpoints(self, service: Object) -> str:
        """Return why a Service without endpoints may have some in the real cluster."""
        if any(dig(pod, "spec", "nodeName") for pod in selected_pods(service, self._lab.evidence)):
            return ""
        for workload in self.workloads.values():
            if workload.namespace != namespace_of(service):
                continue
            if service_selects(service["spec"].get("selector"), labels_of(workload.templates[0])):
                return _ASSUMED_NODES if self._assumed.nodes else ""
        return ""

    # DNS

    def about_lookups(self, end: End) -> str:
        """Return why a workload that cannot resolve names may not need to, or can elsewhere."""
        if doubt := self.about_running(end.name):
            return doubt
        rules = list(self._rules(end, "egress"))
        if not rules and end.name not in self._sources:
            return "its policies allow it no connections at all"
        if rules and not any(map(implies_lookups, rules)):
            return "its policies allow it only the API server or single addresses"
        labels = self._system_labels()
        if self._assumed.dns and any(may_allow_other_dns(rule, labels) for rule in rules):
            return "cluster DNS is only assumed, and a rule may match the real one"
        return ""

    def _rules(self, end: End, direction: str) -> Iterator[Rule]:
        """Yield the rules of the NetworkPolicies that apply to an end."""
        evidence = self._lab.evidence
        pod = end_at(format_ip(end.locations[0].address), 0, evidence)
        for policy in policies_of(pod, direction, evidence):
            yield from policy.rules(direction)

    def _system_labels(self) -> Mapping[str, str] | None:
        """Return the labels of the namespace kube-system, or None if the input lacks it."""
        for namespace in self._lab.inputs.of_kind("Namespace", ""):
            if name_of(namespace) == "kube-system":
                return {**labels_of(namespace), "kubernetes.io/metadata.name": "kube-system"}
        return None

    # The API server

    async def about_api_access(self, end: End) -> str:
        """Return why a workload that cannot reach the API server may reach the real one."""
        if self._lab.why_api_is_down:
            return ""
        server = self._lab.blueprint.cluster["controlPlane"]
        if self._assumed.api_port:
            for port in API_PORTS:
                attempt = flow(end.locations[0], server["ip"], port_number("tcp", port))
                if port != server["port"] and not await self._survey.why_failed([attempt], None):
                    return f"the API server's port is only assumed, and port {port} is allowed"
        if not self._assumed.api_address:
            return ""
        ports = (*API_PORTS, *RARE_API_PORTS) if self._assumed.api_port else (server["port"],)
        for region in self._possible_api_regions():
            access = self._survey.table.pairs.get((end.name, region), BLOCKED)
            for port in ports:
                if access.may_reach(port_number("tcp", port)):
                    return (
                        "the API server's address is only assumed, and other addresses are allowed "
                        f"on port {port}"
                    )
        return ""

    def about_callback(self, frontend: Frontend) -> str:
        """Return why the real API server may reach a Service that the emulated one cannot."""
        if not frontend.backends and not frontend.service["spec"].get("selector"):
            return "its endpoints are not in the input"
        if not frontend.backends:
            return self.about_endpoints(frontend.service)
        for end, number in frontend.backends:
            if end is None:
                continue
            if any(map(names_api_proxy, self._rules(end, "ingress"))):
                return "a rule allows a proxy of the control plane"
            if self._assumed.api_address and self._admits_outside(end, number):
                return "the API server's address is only assumed, and other addresses are allowed"
        return ""

    def _admits_outside(self, end: End, number: int) -> bool:
        pairs = self._survey.table.pairs
        for region in self._possible_api_regions():
            if pairs.get((region, end.name), BLOCKED).may_reach(number):
                return True
        return False

    def _possible_api_regions(self) -> list[Ranges]:
        """Return the regions of outside addresses in which the real API server can be."""
        return [region for region in self._survey.table.regions if region - _API_CLUSTER_IPS]
