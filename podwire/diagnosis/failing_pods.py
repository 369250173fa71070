"""Follows the failed calls of pods, for both ``trace`` and ``diagnose``.

A pod can crash or stay unready only because a connection or a lookup, a *call*, fails.  Such a pod
may have no running container, so no packet is sent: the nodes walk the call's flow, and the
replicas of CoreDNS review its name.  ``core/calls/dependencies.py`` describes the rule for a pod
that does not serve, and ``core/calls/lasting_calls.py`` that for all other calls.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.calls import dependencies, repeated_calls
from podwire.diagnosis.core.calls.dependencies import Explanation, Link
from podwire.diagnosis.core.calls.edited_targets import with_edited_target
from podwire.diagnosis.core.calls.lasting_calls import (
    MAX_LASTING_CALLS,
    call_notes,
    lasting_calls,
)
from podwire.diagnosis.core.calls.necessity import calls_of_probes, is_needed
from podwire.diagnosis.core.calls.own_resolvers import cause_in_program
from podwire.diagnosis.core.dns import upstreams
from podwire.diagnosis.core.dns.server import is_gateway
from podwire.diagnosis.core.explainers import symptoms
from podwire.diagnosis.core.model.families import version_of
from podwire.diagnosis.core.services.activity import failed_calls
from podwire.diagnosis.core.views.objects import subject
from podwire.diagnosis.daemons import with_reasons
from podwire.diagnosis.dns_replicas import with_dns_reviews
from podwire.diagnosis.walker import walk_one
from podwire.emulator.kube.client.meta import key_of

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt, Flow
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.emulator.host.control.container_activity import FailedCall
    from podwire.emulator.host.control.dns_review import DnsReview
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.control.transport import Connector

# The pods of one chain, the calls that are examined for each, and those of all pods together.
MAX_CHAIN: Final = 6
MAX_CALLS_OF_POD: Final = 4
MAX_CALLS: Final = 64


class FailingPods:
    """Explains the failing pods of one moment; each pod is examined once."""

    def __init__(self, evidence: Evidence, status: ClusterStatus, transport: Connector) -> None:
        self._evidence, self._status, self._transport = evidence, status, transport
        self._links: dict[str, Link] = {}
        # The pods whose links are part of a finding, even if they may not need their call.
        self._mentioned: set[str] = set()
        self._calls_left = MAX_CALLS

    async def explain(self, finding: Finding) -> Explanation:
        """Return the explanation of a finding, which is unchanged unless it ends at such a pod."""
        chain: dict[str, Link] = {}
        cause: Finding | None = finding
        while cause is not None and len(chain) < MAX_CHAIN:
            pod = dependencies.failing_pod(cause, self._evidence)
            if pod is None or (key := key_of(pod)) in chain:
                break
            link = chain[key] = self._links[key] = self._links.get(key) or await self._link(pod)
            cause = link.cause if link.is_needed else None
        if not chain:
            return Explanation(finding)
        return dependencies.explanation_of(finding, list(chain.values()), self._evidence)

    async def explain_all(self, findings: Sequence[Finding]) -> dict[Finding, Explanation]:
        """Return the explanations of the findings of ``diagnose``, and of the pods that wait."""
        explanations = {finding: await self.explain(finding) for finding in findings}
        self._mentioned = set(self._links)
        for symptom in dependencies.waiting_pods(self._evidence):
            explanations[symptom] = await self.explain(symptom)
        return {
            symptom: Explanation(self._fault_of(root) if effects else root, effects)
            for symptom, (root, effects) in explanations.items()
        }

    async def notes(self, findings: Sequence[Finding]) -> list[Finding]:
        """Return notes on the calls that keep failing, and that ``explain_all`` has left out."""
        evidence = self._evidence
        calls = [(pod, call) for pod, call in lasting_calls(evidence) if self._is_new(call, pod)]
        links = []
        for pod, call in calls[:MAX_LASTING_CALLS]:
            link = await self._follow(call, pod)
            if link.cause:
                cause = with_edited_target(link.cause, call, pod, evidence)
                links.append(link._replace(cause=(await self.explain(cause)).finding))
            elif not link.absence:
                links.append(link._replace(cause=cause_in_program(call, pod, evidence)))
        return call_notes(links, findings, evidence, omitted=calls[MAX_LASTING_CALLS:])

    async def silent_upstream(self, reviews: Mapping[str, DnsReview]) -> Finding | None:
        """Return why a replica of CoreDNS gets no response from any server for a query."""
        for query, flows in upstreams.forwarded(reviews, self._evidence):
            causes = [await self._why_lost(flow) for flow in flows]
            if causes[0] and all(causes):
                return upstreams.unanswered(query, causes[0])
        return None

    async def _why_lost(self, flow: Flow) -> Finding | None:
        """Return the cause or else the symptom of a flow's failure; None unless it fails."""
        view = (self._evidence.origin or self._evidence).of_version(version_of(flow.address))
        walked = await walk_one(self._status, self._transport, flow, view.silent)
        # No walk shows what the name server of a gateway does.
        is_excused = walked.is_complete or walked.absent or is_gateway(flow.address, view)
        if walked.failure is None and is_excused:
            return None
        attempt = repeated_calls.failed_attempt(flow, walked.failure, view)
        if attempt is None:
            return None
        # Unlike other programs, CoreDNS is meant to query servers other than cluster DNS.
        attempt = replace(attempt, is_observed=False)
        return await self._cause_of(attempt, view) or symptoms.describe(attempt, view.pod_names)

    def _is_new(self, call: FailedCall, pod: Object) -> bool:
        """Return whether a failed call is not yet part of any explanation."""
        link = self._links.get(key_of(pod))
        if link is None or link.call != call:
            return True
        return not link.is_needed and key_of(pod) not in self._mentioned

    async def _link(self, pod: Object) -> Link:
        """Return a pod's newest call that still fails; one that it needs comes first."""
        evidence = self._evidence
        calls = failed_calls(pod, evidence)
        needed = [call for call in calls if is_needed(call, pod, evidence)]
        if not needed and (of_probes := await self._link_of_probes(pod)):
            return of_probes
        unexplained = Link(pod, needed[0] if needed else None)
        for call in (needed or calls)[:MAX_CALLS_OF_POD]:
            if not self._calls_left:
                return Link(pod)
            self._calls_left -= 1
            link = await self._follow(call, pod)
            if link.cause and needed:
                cause = with_edited_target(link.cause, call, pod, evidence)
                return Link(pod, call, cause, is_needed=True)
            if link.cause:
                return link
            if link.absence and needed:
                unexplained = link
        return unexplained

    async def _link_of_probes(self, pod: Object) -> Link | None:
        """Return a call of a pod's probes if all have one cause, whichever of them it needs."""
        calls = calls_of_probes(pod, self._evidence)
        if not calls or len(calls) > min(MAX_CALLS_OF_POD, self._calls_left):
            return None
        self._calls_left -= len(calls)
        links = [await self._follow(call, pod) for call in calls]
        reasons = [link.cause or link.absence for link in links]
        problems = {self._fault_of(reason).problem if reason else "" for reason in reasons}
        if len(problems) > 1:
            return None
        return links[0]._replace(is_needed=links[0].cause is not None)

    def _fault_of(self, cause: Finding) -> Finding:
        return dependencies.as_failed_link(cause, self._evidence)

    async def _follow(self, call: FailedCall, pod: Object) -> Link:
        """Return a call with the reason why it would fail now, or why that is unknown."""
        # The view of one IP version may lack the pod's other address.
        origin = self._evidence.origin or self._evidence
        client = origin.get(*subject("Pod", pod)) or pod
        flow = repeated_calls.flow_of(call, client, origin)
        if flow is None:
            primary = origin.of_version(origin.versions[0])
            return Link(pod, call, repeated_calls.cause_within_pod(call, client, primary))
        view = origin.of_version(version_of(flow.address))
        walked = await walk_one(self._status, self._transport, flow, view.silent)
        if attempt := repeated_calls.attempt_for(call, client, flow, walked.failure, view):
            cause = await self._cause_of(attempt, view)
        else:
            cause = dependencies.failing_server(flow.address, view)
        if cause or walked.is_complete:
            return Link(pod, call, cause)
        absence = dependencies.why_unfollowed(flow.address, walked.absent, view)
        return Link(pod, call, absence=absence)

    async def _cause_of(self, attempt: Attempt, view: Evidence) -> Finding | None:
        """Return why an attempt fails; None if it works, or the cause is unknown."""
        status, transport = self._status, self._transport
        if connection := repeated_calls.flow_after_lookup(attempt, view):
            walked = await walk_one(status, transport, connection, view.silent)
            lost = walked.failure.exchanges[:1] if walked.failure else ()
            attempt = replace(attempt, exchanges=(*attempt.exchanges, *lost))
        attempt = await with_dns_reviews(attempt, view, status, transport)
        view = await with_reasons(view, [attempt], status, transport)
        return repeated_calls.cause_of(attempt, view)
