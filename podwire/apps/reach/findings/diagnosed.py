"""Applies the checks of ``podwire diagnose`` that concern the input's objects.

Its checks of machines and daemons are left out, because those are not the user's.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.apps.reach.blueprint.target_ports import WorkloadPort
from podwire.apps.reach.core.ends import workload_of
from podwire.apps.reach.core.ranges import Ranges, ports_text
from podwire.apps.reach.core.report import ReachFinding
from podwire.apps.reach.core.services import service_name
from podwire.diagnosis.core.dns.names import (
    ServiceName,
    check_aliases,
    parse_name,
    why_no_service,
)
from podwire.diagnosis.core.dns.server import check_server
from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.policies.ineffective import check_policies
from podwire.diagnosis.core.services.addresses import invalid_endpoint
from podwire.diagnosis.core.services.sockets import is_closed
from podwire.diagnosis.core.views.objects import endpoints_of, ports_of, protocol_of
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of
from podwire.emulator.net.addr import parse_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.reach.core.ends import End
    from podwire.apps.reach.core.services import Frontend
    from podwire.apps.reach.findings.faults import Faults
    from podwire.apps.reach.lab import Lab
    from podwire.apps.reach.survey import Survey
    from podwire.emulator.kube.apimachinery.objects import Object


def check_objects(survey: Survey, faults: Faults) -> None:
    """Report the faults of policies, aliases, endpoints and cluster DNS."""
    lab = survey.lab
    _check_policies(lab, faults)
    _check_aliases(survey, faults)
    for frontends in survey.frontends.values():
        for frontend in frontends:
            if not frontend.is_for_outside:
                _check_endpoints(frontend, lab, faults)
    if lab.scenario.has_corefile and not lab.outage.nodes:
        for problem in check_server(lab.input_evidence):
            name, cause = service_name("kube-system", "kube-dns"), lab.reworded(problem.cause)
            finding = ReachFinding(name, "dns", "cluster DNS has a fault", cause)
            faults.add(finding, "it may be intended" if problem.is_note else "")


def _check_policies(lab: Lab, faults: Faults) -> None:
    evidence = lab.input_evidence
    for problem in check_policies(evidence):
        name, cause = problem.subject.name, lab.reworded(problem.cause)
        if problem.subject.kind == "NetworkPolicy":
            # The pods that it is meant for may not be in the input.
            faults.remarks.add(f"{cause}.")
        elif not problem.is_note and problem.kind != FindingKind.POLICY_UNENFORCED:
            summary = f"the order of policy {name} is not defined"
            faults.add(ReachFinding(name, "policy", summary, cause))
    with_pods = set(map(namespace_of, evidence.all("Pod")))
    for namespace in set(map(namespace_of, evidence.all("NetworkPolicy"))) - with_pods:
        faults.remarks.add(f"Namespace {namespace} has NetworkPolicies, but no pod of the input.")


def _check_aliases(survey: Survey, faults: Faults) -> None:
    evidence = survey.lab.input_evidence
    known = survey.table.names | survey.earlier.names
    for problem in check_aliases(evidence):
        alias = problem.subject
        written = dig(evidence.get(*alias), "spec", "externalName")
        target = parse_name(written, alias.namespace, evidence)
        is_absent = target and service_name(target.namespace, target.service) not in known
        name = service_name(alias.namespace, alias.name)
        finding = ReachFinding(name, "service", f"{name} does not resolve", problem.cause)
        faults.add(finding, "its target may be deployed separately" if is_absent else "")


def _check_endpoints(frontend: Frontend, lab: Lab, faults: Faults) -> None:
    """Report the endpoints of a Service's port that have no pod, or whose pod lacks the port."""
    service, port, evidence = frontend.service, frontend.port, lab.evidence
    sends = f"{frontend.name} sends {ports_text(Ranges.single(frontend.number))} to"
    for endpoint in endpoints_of(service, port, evidence):
        pod = evidence.pods_by_address.get(endpoint.ip)
        if pod is None:
            is_internal = lab.own_ranges.has(parse_ip(endpoint.ip))
            if is_internal and (problem := invalid_endpoint(service, endpoint.ip, evidence)):
                summary = f"{sends} {endpoint.ip}, which is no pod"
                finding = ReachFinding(frontend.name, "service", summary, problem.cause)
                faults.add(finding, "" if lab.has_placement else "the pods' addresses are assumed")
            continue
        workload = workload_of(pod)
        target = lab.blueprint.undeclared.get(
            WorkloadPort(workload, endpoint.port, protocol_of(port).upper())
        )
        if target is None or is_headless(service):
            continue
        cause = target.evidence
        if target.is_closed:
            from podwire.diagnosis.core.services.target_ports import why_endpoint_closed

            problem = why_endpoint_closed(service, port, endpoint, evidence)
            cause = f"{lab.reworded(problem.cause)}; {cause}"
        summary = f"{sends} port {endpoint.port}, which {workload} does not declare"
        faults.add(ReachFinding(frontend.name, "service", summary, cause), target.doubt)


def why_missing(name: str, lab: Lab) -> str:
    """Explain that a Service such as ``shop/service/api`` does not exist."""
    namespace, _, service = name.split("/", 2)
    return why_no_service(ServiceName(service, namespace), lab.input_evidence).cause


def why_untranslated(service: Object, port: int, servers: Sequence[End], lab: Lab) -> str:
    """Explain that a headless Service's port is not that of its pods, or return ""."""
    from podwire.diagnosis.core.services.listeners import headless_port

    addresses = [dig(end.pod, "status", "podIP") for end in servers]
    for protocol in ("tcp", "udp"):
        if not all(is_closed(ip, port, protocol, lab.evidence) for ip in addresses):
            continue
        for ip in addresses:
            if problem := headless_port(service, ip, port, protocol, lab.evidence):
                return lab.reworded(problem.cause)
    return ""


def why_no_port(service: Object, wanted: int | str, protocol: str) -> str:
    """Explain that a Service lacks a port; its node ports may differ in the real cluster."""
    from podwire.diagnosis.core.services.wrong_ports import describe_missing_port

    ports = [port | {"nodePort": 0} for port in ports_of(service)]
    return describe_missing_port(service | {"spec": {"ports": ports}}, wanted, protocol)
