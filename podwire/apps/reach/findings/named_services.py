"""Checks that workloads can reach the Services that their settings name.

The verdicts come from the survey's table, so an unknown result is never a finding.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.apps.reach.core.ends import routes, workload_of
from podwire.apps.reach.core.named.addresses import NO_PORT
from podwire.apps.reach.core.named.dependencies import Client, dependencies, unknown_hosts
from podwire.apps.reach.core.named.settings import config_maps_of
from podwire.apps.reach.core.ranges import port_number
from podwire.apps.reach.core.report import ReachFinding
from podwire.apps.reach.core.services import API_SERVER, service_name
from podwire.apps.reach.core.table import BLOCKED
from podwire.apps.reach.findings.diagnosed import why_missing, why_no_port, why_untranslated
from podwire.apps.reach.findings.path_doubts import doubt_about_path
from podwire.apps.reach.lookups import uses_cluster_dns
from podwire.diagnosis.core.dns.names import ServiceName, parse_name, why_no_host
from podwire.diagnosis.core.views.objects import ports_of, protocol_of, selected_pods
from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.base.text.printable import printable
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.net.addr import parse_ip

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.apps.reach.core.ends import End
    from podwire.apps.reach.core.named.dependencies import Dependency, Target
    from podwire.apps.reach.core.services import Frontend
    from podwire.apps.reach.findings.doubts import Doubts
    from podwire.apps.reach.findings.faults import Faults
    from podwire.apps.reach.survey import Survey
    from podwire.emulator.kube.apimachinery.objects import Object

# How many workloads a sentence lists.
MAX_NAMES: Final = 3
_EXCLUDED: Final = (
    "the policies of both ends list other peers, so the address may only be passed on"
)
_SHARED: Final = "the setting is shared, and may be meant for another workload"


class _Failure(NamedTuple):
    """Why a client does not reach a target."""

    cause: str = ""
    # Without a ``cause``: the Service or workload whose port ``number`` is blocked.  Explaining
    # that is slow, so it is done only for the client that a finding names.
    blocked: str = ""
    number: int = 0
    # Why the real cluster may allow the connection.
    doubt: str = ""
    # Why the client may not need the connection.
    guess: str = ""


def find_dependencies(survey: Survey, doubts: Doubts) -> list[Dependency]:
    """Return the Services of the input or the base that workloads name."""
    config_maps = config_maps_of(survey.lab.inputs)
    needed = dependencies(_clients(doubts), config_maps, _services(survey), _domain(survey))
    # The most certain come first, so that the others do not repeat them.
    return sorted(needed, key=_uncertainty)


def remarks_on_hosts(survey: Survey, doubts: Doubts) -> Iterator[str]:
    """Describe the in-cluster hosts that match no Service, which may be deployed separately."""
    lab, domain = survey.lab, _domain(survey)
    running = {(namespace_of(obj), name_of(obj)) for obj in lab.evidence.all("Service")}
    services = _services(survey) | running
    hosts = unknown_hosts(_clients(doubts), config_maps_of(lab.inputs), services, domain)
    for (namespace, host), places in hosts.items():
        name = parse_name(host, namespace, lab.input_evidence)
        if name is None:
            continue
        if (name.namespace, name.service) in services:
            cause = f"The Service's full name is {name.service}.{name.namespace}.svc.{domain}"
        elif name.domain in ("", domain):
            cause = why_missing(service_name(name.namespace, name.service), lab)
        else:
            continue
        client = min(places)
        others = f" and {len(places) - 1} more" if len(places) > 1 else ""
        yield printable(
            f"The host {host} of {client}{others} matches no Service of the input. "
            f"{cause}; {places[client]}."
        )


def _clients(doubts: Doubts) -> Iterator[Client]:
    for name, workload in doubts.workloads.items():
        yield Client(name, workload.namespace, workload.templates[0]["spec"], workload.origin)


def _services(survey: Survey) -> set[tuple[str, str]]:
    """Return the namespace and name of each Service of the input or the base."""
    lab = survey.lab
    services = {(namespace_of(obj), name_of(obj)) for obj in lab.inputs.of_kind("Service", "")}
    return services | lab.base_services.keys()


def _domain(survey: Survey) -> str:
    return str(survey.lab.blueprint.cluster["kubelet"].get("clusterDomain", "cluster.local"))


async def check_dependencies(
    survey: Survey, doubts: Doubts, faults: Faults, needed: Sequence[Dependency]
) -> None:
    """Report each Service that a workload names, but cannot reach."""
    check = _Check(survey, doubts, faults)
    for dependency in needed:
        await check.run(dependency)


def _uncertainty(dependency: Dependency) -> tuple[bool, ...]:
    is_bare = dependency.target.port == NO_PORT
    may_be_no_host = is_bare and not dependency.is_evident
    return may_be_no_host, dependency.is_doubtful, is_bare, len(dependency.places) > 1


class _Check:
    """Checks the dependencies of one state of the cluster."""

    def __init__(self, survey: Survey, doubts: Doubts, faults: Faults) -> None:
        self._survey = survey
        self._faults = faults
        self._doubts = doubts
        self._workloads = self._doubts.workloads
        # Each client, Service and port that a finding or a remark has.
        self._reported: set[tuple[str, str, int]] = set()

    async def run(self, dependency: Dependency) -> None:
        """Report the clients of a dependency that do not reach its target."""
        target = dependency.target
        name = service_name(target.namespace, target.service)
        lab = self._survey.lab
        current = lab.evidence.get("Service", target.service, target.namespace)
        former = lab.base_services.get((target.namespace, target.service))
        service = current or former
        if not service or name == API_SERVER or dig(current, "spec", "externalName"):
            return
        if target.port == NO_PORT:
            if not current:
                await self._report_removed_host(dependency, name)
            return
        knows_port = any(each and _numbers(each, target.port) for each in (current, former))
        servers = self._servers(service, target)
        is_declared = any(end.declared.has(port_number("tcp", target.port)) for end in servers)
        if not (dependency.is_evident or knows_port or is_declared):
            return
        unresolved = (
            self._missing_host(service, target, servers)
            if current
            else _Failure(why_missing(name, lab))
        )
        if target.pod and not unresolved and not (is_headless(service) and servers):
            return

        failures = {}
        clients = [
            client for client in dependency.places if self._is_client(client, service, servers)
        ]
        for client in clients:
            if failure := unresolved or self._failure(client, service, target, servers):
                failures[client] = failure
        doubt = _doubt_about_use(dependency, clients, failures)
        is_port_unknown = not (unresolved or knows_port or is_declared)
        guess = _guess_about_unknown_port(dependency, service) if is_port_unknown else ""
        for client in list(failures):
            if (client, name, target.port) in self._reported:
                del failures[client]
                doubt = doubt or _SHARED
            self._reported.add((client, name, target.port))
        if failures:
            await self._report(dependency, failures, doubt, guess)

    async def _report_removed_host(self, dependency: Dependency, name: str) -> None:
        """Report the clients that have only the name of a Service that a change has removed."""
        reported = {client for client, service, _ in self._reported if service == name}
        clients = [client for client in dependency.places if client not in reported]
        if not clients:
            return
        self._reported.update((client, name, NO_PORT) for client in clients)
        failures = dict.fromkeys(clients, _Failure(why_missing(name, self._survey.lab)))
        doubt = _doubt_about_use(dependency, clients, failures)
        if not dependency.is_evident:
            doubt = "the value may not be a host name"
        await self._report(dependency, failures, doubt)

    async def _report(
        self, dependency: Dependency, failures: dict[str, _Failure], doubt: str, guess: str = ""
    ) -> None:
        target = dependency.target
        name = service_name(target.namespace, target.service)
        # The example is a workload that runs, if there is one.
        client = min(failures, key=self._doubts.about_running)
        failure = failures[client]
        place = printable(dependency.places[client])
        if len(failures) > 1:
            place = f"in {client}, {place}"
        cause = failure.cause
        if not cause:
            cause = await self._faults.cause(self._survey, client, failure.blocked, failure.number)
        doubt = doubt or failure.doubt or self._doubts.about_running(client)
        address = name if target.port == NO_PORT else f"{name}:{target.port}"
        summary = f"{abridged(list(failures), MAX_NAMES)} cannot reach {address}"
        subject = client
        if len(failures) > 1 and not doubt:
            # The summary identifies a finding in a diff, so it does not list the workloads.
            subject = name
            summary = f"none of the workloads that share the address {address} reach it"
        finding = ReachFinding(subject, "dependency", summary, f"{cause}; {place}")
        self._faults.add(finding, doubt, guess or failure.guess)

    def _servers(self, service: Object, target: Target) -> list[End]:
        """Return the ends behind a Service, or those of the pod that the target names."""
        lab = self._survey.lab
        ends: dict[End, None] = {}
        for pod in selected_pods(service, lab.evidence):
            name, address = workload_of(pod), dig(pod, "status", "podIP")
            if not address or not self._may_be_named(pod, target.pod):
                continue
            for end in lab.by_address.get(parse_ip(address), ()):
                # The pods on a node's network share its address.
                if end.name and (end.name == name or not end.is_host):
                    ends[end] = None
        return list(ends)

    def _missing_host(
        self, service: Object, target: Target, servers: Sequence[End]
    ) -> _Failure | None:
        """Return why the name of a single pod, such as ``db-0.db``, does not resolve."""
        if not target.pod:
            return None
        for end in servers:
            if end.is_stand_in or dig(end.pod, "spec", "subdomain") == target.service:
                return None
        owner = f"{target.namespace}/statefulset/{target.pod.rpartition('-')[0]}"
        is_removed = owner in self._survey.earlier.names and owner not in self._workloads
        if not servers and not is_removed:
            return None  # The pod may be deployed separately.
        name = ServiceName(target.service, target.namespace, target.pod)
        problem = why_no_host(name, service, self._survey.lab.input_evidence)
        return _Failure(problem.cause) if problem else None

    def _may_be_named(self, pod: Object, hostname: str) -> bool:
        """Return whether a pod has a host name, or represents the replica that has it."""
        name = workload_of(pod)
        if hostname in ("", pod["spec"].get("hostname")):
            return True
        if name not in self._workloads:
            return hostname[-1].isdigit()
        # Only the first replicas of a StatefulSet run.
        return name.endswith(f"/statefulset/{hostname.rpartition('-')[0]}")

    def _is_client(self, name: str, service: Object, servers: Sequence[End]) -> bool:
        """Return whether a workload runs, and names more than its own address."""
        ends = self._survey.groups.get(name, ())
        if not is_headless(service) or not servers:
            return bool(ends) and all(server.name != name for server in servers)
        return any(routes(end, server) for end in ends for server in servers)

    def _failure(
        self, client: str, service: Object, target: Target, servers: Sequence[End]
    ) -> _Failure | None:
        """Return why a client does not reach a target; None if it does, or that is unknown."""
        ends = self._survey.groups[client]
        for end in ends:
            # The other pods that cannot resolve names have a finding already.
            is_by_choice = not uses_cluster_dns(end) and dig(end.pod, "spec", "dnsPolicy") != "None"
            if is_by_choice and end in self._survey.without_dns:
                return _Failure(self._survey.without_dns[end])
        if is_headless(service):
            return self._direct_failure(client, service, target.port, servers) if servers else None

        name = service_name(target.namespace, target.service)
        numbers = _numbers(service, target.port)
        if not numbers:
            return _Failure(why_no_port(service, target.port, "tcp"))
        access = self._survey.table.pairs.get((client, name), BLOCKED)
        if not servers or any(map(access.may_reach, numbers)):
            return None
        frontend = self._survey.frontend_at(name, numbers[0])
        if frontend and self._survey.lab.is_closed(frontend):
            return None  # As without servers, the Service has a finding.
        doubt = doubt_about_path(self._survey, ends[0], servers, self._workloads)
        guess = _EXCLUDED if frontend and self._is_excluded(ends[0], frontend) else ""
        return _Failure(blocked=name, number=numbers[0], doubt=doubt, guess=guess)

    def _is_excluded(self, client: End, frontend: Frontend) -> bool:
        """Return whether both ends have always denied a connection, but allow other workloads."""
        survey = self._survey
        if (client.name, frontend.name) in survey.earlier.pairs:
            return False
        for server, number in frontend.backends:
            for sides in survey.matrix.sides(client, server) if server else ():
                if (sides.leaves | sides.admitted).has(number):
                    return False
        pairs = survey.table.pairs
        has_clients = any((other, frontend.name) in pairs for other in self._workloads)
        # A rule for DNS often opens its port toward all pods, so only the input's Services count.
        services = survey.table.members
        return has_clients and any((client.name, service) in pairs for service in services)

    def _direct_failure(
        self, client: str, service: Object, port: int, servers: Sequence[End]
    ) -> _Failure | None:
        """Return why a client reaches none of the pods of a headless Service."""
        numbers = _numbers(service, port) or [port_number("tcp", port), port_number("udp", port)]
        # The ports of pods that are not in the input are unknown.
        are_known = all(end.name in self._workloads for end in servers)
        if are_known and (cause := why_untranslated(service, port, servers, self._survey.lab)):
            return _Failure(cause)
        ends = self._survey.groups[client]
        peers = [server for server in servers if any(routes(end, server) for end in ends)]
        for server in peers:
            access = self._survey.table.pairs.get((client, server.name), BLOCKED)
            if any(map(access.may_reach, numbers)):
                return None
        doubt = doubt_about_path(self._survey, ends[0], peers, self._workloads)
        return _Failure(blocked=peers[0].name, number=numbers[0], doubt=doubt)


def _doubt_about_use(
    dependency: Dependency, clients: Sequence[str], failures: Mapping[str, _Failure]
) -> str:
    """Return why the clients that fail may never connect to the address, or ""."""
    if dependency.is_doubtful:
        return "the address may be unused, or only passed on"
    # A server's configuration often has its own address, which one more reader may not use.
    may_be_own = len(clients) == 1 < len(dependency.places)
    return _SHARED if may_be_own or len(failures) < len(clients) else ""


def _guess_about_unknown_port(dependency: Dependency, service: Object) -> str:
    """Return why clients may not use a port that neither a Service nor its pods have, or ""."""
    if dependency.has_default_port:
        return "the URL has no port, which another setting may add"
    if any(_numbers(service, port) for port in dependency.alternatives):
        return "the setting also has a URL with another scheme, whose port the Service has"
    return ""


def _numbers(service: Object, port: int) -> list[int]:
    """Return a Service's port for each protocol with which it has it."""
    entries = [entry for entry in ports_of(service) if entry["port"] == port]
    return sorted(port_number(protocol_of(entry), port) for entry in entries)
