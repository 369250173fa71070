"""Finds the ports of Services that no client can reach, and tells faults from absent pods.

Such a port is a finding if its Service has a mistake, if the policies contradict each other, or if
they admit no client.  It is only a remark if the policies may have been meant to leave it closed.
A cause is always about a client that a rule names, or about "any other pod".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.controllers.shared.core.backends import is_headless
from podwire.apps.reach.absent.backends import selector_of
from podwire.apps.reach.absent.model import ANY_POD, flat_namespace, pod_of
from podwire.apps.reach.absent.rules import EVERY_POD, Rules, Scope
from podwire.apps.reach.core.named.addresses import NO_PORT
from podwire.apps.reach.core.ranges import (
    ALL_PORTS,
    SCTP_PORTS,
    Ranges,
    port_number,
    ports_text,
    union,
)
from podwire.apps.reach.core.report import ReachFinding
from podwire.apps.reach.core.services import API_SERVER, service_name
from podwire.apps.reach.core.table import BLOCKED
from podwire.diagnosis.core.views.objects import protocol_of, slices_of
from podwire.emulator.kube.apimachinery.objects import namespace_of
from podwire.emulator.kube.client.meta import labels_of

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from podwire.apps.reach.absent.model import Pod
    from podwire.apps.reach.absent.rules import Rule
    from podwire.apps.reach.core.ends import End
    from podwire.apps.reach.core.named.dependencies import Dependency
    from podwire.apps.reach.core.services import Frontend
    from podwire.apps.reach.core.table import Key
    from podwire.apps.reach.findings.doubts import Doubts
    from podwire.apps.reach.findings.faults import Faults
    from podwire.apps.reach.survey import Survey
    from podwire.emulator.kube.apimachinery.labels import Selector


class _Problem(NamedTuple):
    """Why no client can reach a port."""

    cause: str
    # If False, the result is only a remark.  For ``guess``, see ``Faults.add``.
    is_certain: bool = True
    guess: str = ""


async def check_services(
    survey: Survey,
    doubts: Doubts,
    faults: Faults,
    called_ports: Collection[tuple[str, int]],
    needed: Sequence[Dependency],
) -> None:
    """Report the ports without a client, except those that the API server calls."""
    check = _Check(survey, doubts, needed)
    for name, frontends in survey.frontends.items():
        if name in survey.lab.absent.served:
            faults.remarks.add(f"{name} selects no pod of the input, so a stand-in serves it.")
        for frontend in frontends:
            if (name, frontend.number) in called_ports or not _needs_client(frontend):
                continue
            problem = await check.problem_of(frontend)
            if problem is None or not problem.cause:
                continue
            port = ports_text(Ranges.single(frontend.number))
            if problem.is_certain:
                summary = f"nobody can reach {name} on {port}"
                finding = ReachFinding(name, "service", summary, problem.cause)
                faults.add(finding, doubts.about_endpoints(frontend.service), problem.guess)
            else:
                faults.remarks.add(f"No client can reach {name} on {port}: {problem.cause}.")


def _needs_client(frontend: Frontend) -> bool:
    """Return whether a frontend belongs to the input, and pods can be expected to use it."""
    if frontend.name == API_SERVER or frontend.is_for_outside or SCTP_PORTS.has(frontend.number):
        return False
    # Pods without a name were added for cluster DNS.
    return not frontend.pods or any(end.name for end in frontend.pods)


def _only_for_replicas(frontend: Frontend) -> _Problem | None:
    """Describe a port that admits only its own pods, as is usual for a headless Service."""
    if is_headless(frontend.service):
        return None
    return _Problem("the policies admit only the Service's own pods", is_certain=False)


def _selects_by_own_labels(selector: Selector, pod: Pod) -> bool:
    """Return whether a selector matches a pod, but not every pod of its namespace."""
    unlabeled = {key: value for key, value in pod.labels.items() if key not in pod.own_labels}
    return selector.matches(pod.labels) and not selector.matches(unlabeled)


class _Check:
    """Examines the frontends of one survey."""

    def __init__(self, survey: Survey, doubts: Doubts, needed: Sequence[Dependency]) -> None:
        self._survey = survey
        self._running = {name for name in doubts.workloads if not doubts.about_running(name)}
        # The workloads that have a Service as a host.  With a port, they have their own finding.
        self._named_by: dict[str, list[set[str]]] = {}
        for each in needed:
            is_host = each.is_evident or each.has_host_label
            if each.target.port == NO_PORT and is_host and not each.is_doubtful:
                name = service_name(each.target.namespace, each.target.service)
                self._named_by.setdefault(name, []).append(set(each.places))
        self._absent = survey.lab.absent
        self._rules = Rules(document.object for document in survey.lab.inputs.documents)
        self._reached_earlier = {
            target
            for source, target in survey.earlier.pairs
            if not any(end.is_host for end in survey.groups.get(source, ()))
        }
        self._pods: dict[End, Pod] = {}

    async def problem_of(self, frontend: Frontend) -> _Problem | None:
        """Return why no client can reach a frontend; None if one can, or nothing is wrong."""
        if not frontend.backends:
            return await self._without_endpoints(frontend)
        if not frontend.pods or self._is_used(frontend):
            return None
        if self._survey.lab.is_closed(frontend):
            return None  # Its endpoints have a finding.
        if any(
            end and self._may_reach(end.name, end.name, number) for end, number in frontend.backends
        ):
            return _only_for_replicas(frontend)

        all_rules: list[Rule] = []
        for_port: list[Rule] = []
        for end, number in frontend.backends:
            if end is None:
                continue
            for rule in self._rules.admitting(self._pod(end)):
                all_rules.append(rule)
                if rule.ports_at(self._pod(end).named_ports).has(number):
                    for_port.append(rule)

        if for_port:
            # Without a client, the rules are for the Service's own pods, or for pods that are gone.
            client = self._named_client(frontend, for_port)
            if client is None:
                own = list(map(self._pod, frontend.pods))
                is_for_own = any(rule.has_peer(pod) for rule in for_port for pod in own)
                return _only_for_replicas(frontend) if is_for_own else None
            is_certain = not any(end.is_stand_in for end in frontend.pods)
            return _Problem(await self._cause(frontend, client), is_certain)
        client = self._named_client(frontend, all_rules) or self._any_other_pod()
        if client is None:
            return None
        cause = await self._cause(frontend, client)
        guess = "" if all_rules else self._guess_about_isolation(frontend)
        return _Problem(cause, self._is_mistake(frontend, all_rules), guess)

    async def _without_endpoints(self, frontend: Frontend) -> _Problem | None:
        if frontend.name in self._absent.served:
            return None
        # A controller may write the endpoints of a Service without a selector.
        has_slices = bool(slices_of(frontend.service, self._survey.lab.evidence))
        is_certain = has_slices or bool(selector_of(frontend.service))
        return _Problem(await self._survey.why_failed([], frontend), is_certain)

    def _is_used(self, frontend: Frontend) -> bool:
        """Return whether another pod or the outside can reach a port, or that is unknown.

        Pods on the host network do not count, because a node can always reach its own pods.  Nor
        does the stand-in of a misspelled peer.
        """
        targets = {each.key for each in self._survey.frontends[frontend.name]}
        for key, ends in self._survey.groups.items():
            if ends[0].is_host or self._meant(ends[0]):
                continue
            if any(self._may_reach(key, target, frontend.number) for target in targets):
                return True
            # The outside has no row with a ClusterIP.
            for backend, number in frontend.backends if ends[0].region else ():
                if backend and self._may_reach(key, backend.name, number):
                    return True
        return False

    def _may_reach(self, source: Key, target: Key, number: int) -> bool:
        return self._survey.table.pairs.get((source, target), BLOCKED).may_reach(number)

    def _meant(self, end: End) -> str:
        """Return the workload of whose labels a stand-in has a misspelling, or ""."""
        stand_in = self._absent.by_name.get(end.name)
        return stand_in.resembles if stand_in else ""

    def _pod(self, end: End) -> Pod:
        """Return an end as the rules see it."""
        if end not in self._pods:
            assert end.pod is not None
            name = namespace_of(end.pod)
            labels = labels_of(self._survey.lab.evidence.get("Namespace", name) or {})
            self._pods[end] = pod_of(end.name, end.pod, flat_namespace(name, labels))
        return self._pods[end]

    def _named_client(self, frontend: Frontend, rules: Sequence[Rule]) -> End | None:
        """Return a client that the rules admit, preferably one of the input."""
        specific = [rule for rule in rules if rule.peer != EVERY_POD]
        named = []
        for client in self._survey.clients_of(frontend.name, frontend):
            if any(rule.has_peer(self._pod(client)) for rule in specific):
                named += self._survey.groups.get(self._meant(client)) or [client]
        if named:
            return min(named, key=lambda end: (end.is_host, end.is_stand_in))
        return self._any_other_pod() if len(specific) < len(rules) else None

    def _any_other_pod(self) -> End | None:
        return next(iter(self._survey.groups.get(ANY_POD, ())), None)

    async def _cause(self, frontend: Frontend, client: End) -> str:
        return await self._survey.why_failed(frontend.flows(client), frontend)

    def _is_mistake(self, frontend: Frontend, rules: Sequence[Rule]) -> bool:
        """Return whether a port that no rule admits was probably meant to be open."""
        servers = frontend.pods
        if any(end.is_stand_in for end in servers):
            # The real pods have more labels, and their operator may add policies.  Only a policy
            # that is written for these pods and admits nothing leaves no doubt.
            return not rules and self._has_own_policy(servers[0])
        admitted = union(
            rule.ports_at(self._pod(end).named_ports) for rule in rules for end in servers
        )
        in_use = union(end.declared for end in servers) | self._target_ports(servers)
        # The policy names the Service's port instead of the pod's.
        protocol = protocol_of(frontend.port)
        if (admitted - in_use).has(port_number(protocol, frontend.port["port"])):
            return True
        # A policy that opens another port of the same pods may close this one on purpose.
        return not admitted & in_use

    def _guess_about_isolation(self, frontend: Frontend) -> str:
        """Return why pods may admit nothing on purpose, or ""."""
        is_exposed = frontend.service["spec"]["type"] != "ClusterIP"
        is_needed = is_exposed or frontend.name in self._reached_earlier
        if is_needed or self._has_own_policy(frontend.pods[0]):
            return ""
        if self._is_named_as_host(frontend) or self._has_egress_rule(frontend):
            return ""
        return "a default-deny policy also closes the ports of unused features"

    def _is_named_as_host(self, frontend: Frontend) -> bool:
        """Return whether a setting of other workloads names a Service that has only this port."""
        servers = {end.name for end in frontend.pods}
        return len(frontend.service["spec"]["ports"]) == 1 and any(
            readers & self._running and not readers & servers
            for readers in self._named_by.get(frontend.name, ())
        )

    def _has_egress_rule(self, frontend: Frontend) -> bool:
        """Return whether a workload has an egress rule that is written for these pods and port."""
        end, number = next((end, number) for end, number in frontend.backends if end)
        server = self._pod(end)
        has_one_port = self._target_ports([end]) == Ranges.single(number)
        others = [
            self._pod(self._survey.groups[name][0])
            for name in self._running - {each.name for each in frontend.pods}
            if name in self._survey.groups
        ]
        for client in others:
            for rule in self._rules.of(client, Scope("", "egress")):
                ports = rule.ports_at(server.named_ports)
                is_for_port = ports.has(number) and (has_one_port or ALL_PORTS - ports)
                is_for_server = rule.peer is not None and _selects_by_own_labels(rule.peer, server)
                if is_for_port and is_for_server and not any(map(rule.has_peer, others)):
                    return True
        return False

    def _has_own_policy(self, end: End) -> bool:
        """Return whether a NetworkPolicy isolates a pod for ingress because of its own labels."""
        subjects = self._rules.subjects(Scope("", "ingress"))
        return any(_selects_by_own_labels(subject, self._pod(end)) for subject in subjects)

    def _target_ports(self, servers: Sequence[End]) -> Ranges:
        """Return the ports of some pods to which any Service sends."""
        numbers = []
        for frontends in self._survey.frontends.values():
            for frontend in frontends:
                numbers += [number for end, number in frontend.backends if end in servers]
        return union(map(Ranges.single, numbers))
