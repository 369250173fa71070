"""Runs all checks, and finds the workloads that lack pods or DNS."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.apps.reach.blueprint.target_ports import programs_of
from podwire.apps.reach.core.report import ReachFinding
from podwire.apps.reach.findings.api_server import (
    check_api_clients,
    check_callbacks,
)
from podwire.apps.reach.findings.diagnosed import check_objects
from podwire.apps.reach.findings.doubts import Doubts
from podwire.apps.reach.findings.faults import Faults
from podwire.apps.reach.findings.named_services import (
    check_dependencies,
    find_dependencies,
    remarks_on_hosts,
)
from podwire.apps.reach.findings.unreachable import check_services
from podwire.apps.reach.lookups import uses_cluster_dns
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.apps.reach.survey import Survey


async def review(survey: Survey, *, is_strict: bool) -> Faults:
    """Return the findings and the remarks for a survey that has run."""
    doubts, faults = Doubts(survey), Faults(is_strict=is_strict)
    _check_pods(survey, doubts, faults)
    _check_lookups(survey, doubts, faults)
    called_ports = await check_callbacks(survey, doubts, faults)
    check_objects(survey, faults)
    await check_api_clients(survey, doubts, faults)
    needed = find_dependencies(survey, doubts)
    await check_services(survey, doubts, faults, called_ports, needed)
    await check_dependencies(survey, doubts, faults, needed)
    faults.remarks.update(remarks_on_hosts(survey, doubts))
    if survey.lab.inputs.references:
        from podwire.apps.reach.findings.route_backends import check_routes

        await check_routes(survey, doubts, faults)
    _check_new_members(survey, doubts, faults)
    faults.remarks.update(_changes_of_members(survey))
    return faults


def _check_pods(survey: Survey, doubts: Doubts, faults: Faults) -> None:
    """Report the workloads of which no pod runs, or only some."""
    for name in (survey.lab.workloads & doubts.workloads.keys()) - survey.groups.keys():
        summary = f"{name} has no running pod, so its connections were not probed"
        cause = survey.lab.why_absent(name).removeprefix(f"{name} has no running pod: ")
        faults.add(ReachFinding(name, "no-pod", summary, cause), doubts.about_placement(name))
    for name, cause in survey.lab.stuck.items():
        if name in survey.groups and name in doubts.workloads and "/daemonset/" not in name:
            finding = ReachFinding(name, "some-pods", f"not all pods of {name} can run", cause)
            faults.add(finding, doubts.about_placement(name))


def _check_lookups(survey: Survey, doubts: Doubts, faults: Faults) -> None:
    """Report the workloads that use cluster DNS, and cannot reach it or some of its pods."""
    for causes, problem in (
        (survey.without_dns, "cannot resolve names"),
        (survey.with_unreliable_dns, "reaches only some of the DNS pods"),
    ):
        for end, cause in causes.items():
            if end.name not in doubts.workloads:
                continue
            if uses_cluster_dns(end) and not survey.is_dns_in_doubt(end):
                finding = ReachFinding(end.name, "dns", f"{end.name} {problem}", cause)
                faults.add(finding, doubts.about_lookups(end))


def _check_new_members(survey: Survey, doubts: Doubts, faults: Faults) -> None:
    """Report the workloads that a change adds to a Service whose pods all run another program."""
    if survey.lab.base is None:
        return
    workloads = doubts.workloads
    for service, earlier in survey.earlier.members.items():
        members = survey.table.members.get(service, set()) & workloads.keys()
        kept = sorted(members & earlier)
        programs = [programs_of(workloads[name]) for name in kept]
        # A Service that already spans several programs, as for metrics, is meant to.
        if not programs or any(each != programs[0] for each in programs):
            continue
        for name in members - earlier:
            if programs_of(workloads[name]) != programs[0]:
                cause = (
                    f"the selector matches its labels, but it runs another program than {kept[0]}"
                )
                finding = ReachFinding(service, "service", f"{service} also sends to {name}", cause)
                faults.add(finding, guess="both programs may serve the same requests")


def _changes_of_members(survey: Survey) -> Iterator[str]:
    """Describe the changes behind Services, which open and close no connection."""
    if survey.lab.base is None:
        return
    for service, earlier in survey.earlier.members.items():
        members = survey.table.members.get(service)
        if members and members != earlier:
            now, formerly = listed(sorted(members)), listed(sorted(earlier))
            yield f"{service} now sends to {now}, instead of {formerly}."
    for old in survey.lab.base.of_kind("StatefulSet", "apps"):
        namespace, name = namespace_of(old), name_of(old)
        new = survey.lab.evidence.get("StatefulSet", name, namespace)
        before, after = (dig(each, "spec", "serviceName") for each in (old, new))
        if new and before and before != after:
            yield (
                f"The serviceName of {namespace}/statefulset/{name} is now {after or 'not set'}, "
                f"so the names of its pods, such as {name}-0.{before}, no longer resolve."
            )
