"""Examines the responses of a trace with the evidence: has the right server responded?

The prober knows only statuses.  With the objects and the journal, the examiner also finds a request
that has reached the wrong server, and the object that has sent it there.  Some of that takes more
requests: it follows redirects, and sends a request as the objects would without a recent change
(``core/servers/alternatives.py``).  A healthy trace usually needs none.
"""

from __future__ import annotations

import contextlib
from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.dns.clients import is_foreign
from podwire.diagnosis.core.explainers.service_failures import probed_service
from podwire.diagnosis.core.model.attempt import UNANSWERED, Client, Response
from podwire.diagnosis.core.model.finding import FindingKind, as_clause
from podwire.diagnosis.core.packets.exchanges import leading_to
from podwire.diagnosis.core.servers import verdicts
from podwire.diagnosis.core.servers.alternatives import (
    Alternative,
    alternatives,
    by_undo,
    stage_of,
)
from podwire.diagnosis.core.servers.certificates import why_wrong_certificate
from podwire.diagnosis.core.servers.claims import captured
from podwire.diagnosis.core.servers.redirects import (
    is_loop,
    loop_finding,
    redirected,
    url_text,
)
from podwire.diagnosis.core.servers.responses import (
    as_failed,
    is_error,
    is_success,
    why_backend_differs,
    why_content_differs,
)
from podwire.diagnosis.core.servers.translations import diverted
from podwire.diagnosis.core.services.addresses import invalid_endpoint
from podwire.diagnosis.core.views.objects import machine_of, punctuated
from podwire.diagnosis.phases.requests import Requests
from podwire.diagnosis.phases.shared import ProbeLog
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.userland.ingress.core.routes import is_controller

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.attempt import Attempt, Destination, Exchange
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.phases.shared import Options, Server
    from podwire.diagnosis.sender import Sender
    from podwire.diagnosis.targets import Targets
    from podwire.diagnosis.trace_result import Traced


# The causes of a lookup that succeeds with a wrong address.
_OF_ANSWERS: Final = (
    FindingKind.DNS_ANSWER,
    FindingKind.DNS_COREFILE,
    FindingKind.DNS_LOOP,
    FindingKind.DNS_SEARCH,
    FindingKind.DNS_ZONE,
)


class _Fault(NamedTuple):
    """A cause, with the exchange of the client or a proxy that it makes a failure."""

    finding: Finding
    exchange: Exchange
    url: Destination
    share: float = 1.0  # the fraction of attempts that fail


class Examiner:
    """Examines one trace; it connects its ``sender`` only if it has to send a request."""

    def __init__(
        self, sender: Sender, targets: Targets, options: Options, evidence: Evidence
    ) -> None:
        self._sender = sender
        self._targets = targets
        # These requests are about routing, whatever the certificates are.
        self._options = options._replace(insecure=True)
        self._evidence = evidence
        self._stack = contextlib.AsyncExitStack()
        self._notes: list[str] = []
        # An edit that has sent the request to another application, which is no failure.
        self._new_target: Finding | None = None

    async def examine(self, traced: Traced, known: Finding | None) -> tuple[Traced, Finding | None]:
        """Return a trace and its cause; ``known`` is the cause that the other layers have found."""
        async with self._stack:
            if traced.delivered:
                fault = self._wrong_address(traced.attempt, known)
                fault = fault or await self._fault_of_delivery(traced.attempt)
                if fault is not None:
                    traced, known = _with_fault(traced, fault), fault.finding
                elif known is None:
                    known = self._new_target
                elif self._new_target:
                    self._note(self._new_target)
            elif cause := self._failure_of_wrong_server(traced.attempt):
                known = cause
            elif verdicts.may_be_misrouted(known):
                known = await self._cause_of_failure(traced.attempt, known) or known
        return replace(traced, notes=[*traced.notes, *self._notes]), known

    def _note(self, finding: Finding) -> None:
        self._notes.append(as_clause(finding.problem))

    # A trace that has failed

    def _failure_of_wrong_server(self, attempt: Attempt) -> Finding | None:
        """Return the cause if the server that has failed a request should never have got it."""
        for tier in (attempt, *attempt.tiers):
            failing = {each.endpoint for each in tier.made_for("request") if each.failed}
            for finding, connect in diverted(tier, self._evidence):
                if connect.endpoint in failing:
                    return finding
        return None

    async def _cause_of_failure(self, attempt: Attempt, known: Finding | None) -> Finding | None:
        """Return the rule, change or certificate that is to blame for a failed request."""
        if attempt.backend and attempt.backend.is_observed:
            # The rules have delivered the request, and its server fails because of another one.
            return None
        for response in attempt.responses:
            url, exchange = response
            if url != attempt.destination or not (attempt.backend or is_error(exchange)):
                continue
            if exchange.tls_reason == "CERTIFICATE_VERIFY_FAILED":
                unverified = await self._get(url, (exchange.address, exchange.port))
                return self._wrong_certificate(Response(url, unverified)) if unverified else None
            requests = (attempt.backend or attempt).made_for("request")
            status = requests[0].http_status if requests else exchange.http_status
            symptom = f"gets HTTP {status}" if status else "fails"
            if attempt.share < 1 and attempt.backend:
                known = why_backend_differs(attempt, self._evidence) or known
            return await self._blame(attempt, response, symptom, known) or known
        return None

    async def _blame(
        self, attempt: Attempt, response: Response, symptom: str, known: Finding | None
    ) -> Finding | None:
        """Return the cause that the first alternative which serves a request suggests."""
        stage = stage_of(attempt, response, self._evidence)
        if stage is None:
            return None
        connects = attempt.backend.made_for("connect") if attempt.backend else ()
        is_lost = any(each.result in UNANSWERED for each in connects)
        for alternative in alternatives(stage, response, self._evidence, has_failed=True):
            # A rule is not at fault for the packets that are lost on the path to its servers.
            if is_lost and alternative.deletes_object:
                continue
            if await self._served(alternative):
                return verdicts.blame(alternative, response.url, symptom, known, self._evidence)
        return None

    def _wrong_certificate(self, response: Response) -> Finding | None:
        url, exchange = response
        if not is_controller(self._evidence.pods_by_address.get(exchange.endpoint)):
            return None
        finding = why_wrong_certificate(url.host, exchange.certificate_names, self._evidence)
        return finding and punctuated(finding)

    # A trace whose packets have all arrived

    def _wrong_address(self, attempt: Attempt, known: Finding | None) -> _Fault | None:
        """Return the fault if DNS has led a Service's name to another server."""
        lookup, target = attempt.lookup, attempt.destination
        if known is None or known.kind not in _OF_ANSWERS or target.kind != "Service":
            return None
        # An alias is meant to lead to a foreign address.
        if lookup is None or lookup.source != "dns" or lookup.aliases:
            return None
        service = self._evidence.get("Service", target.name, target.namespace)
        if service is None or not is_foreign(lookup.addresses, service, self._evidence):
            return None
        exchange, *_ = *attempt.made_for("request"), *attempt.made_for("connect")
        return _Fault(known, exchange, target)

    async def _fault_of_delivery(self, attempt: Attempt) -> _Fault | None:
        """Return the first reason why a client would fail although each probe has succeeded."""
        if found := captured(attempt, self._evidence):
            finding, connect = found
            exchange = next(iter(attempt.made_for("request")), connect)
            return _Fault(finding, exchange, attempt.destination)
        for each in (attempt, *attempt.onward):
            url = attempt.destination
            if fault := self._no_endpoint(each, url):
                return fault
            if fault := self._other_content(each, url) or self._reused_address(each, url):
                return fault
        by_url = {response.url: response for response in reversed(attempt.responses)}
        for response in reversed(by_url.values()):
            if fault := self._added_backend(attempt, response):
                return fault
            if cause := await self._wrong_response(attempt, response):
                return _Fault(cause, response.exchange, response.url)
        return None

    def _no_endpoint(self, attempt: Attempt, url: Destination) -> _Fault | None:
        """Return the fault if a rule has given a connection to a server that is no endpoint."""
        found = diverted(attempt, self._evidence)
        if not found:
            return None
        finding, connect = found[0]
        requests = [
            each for each in attempt.made_for("request") if each.endpoint == connect.endpoint
        ]
        share = len(found) / len(attempt.made_for("connect"))
        return _Fault(finding, requests[0] if requests else connect, url, share)

    def _other_content(self, attempt: Attempt, url: Destination) -> _Fault | None:
        """Return the fault if an endpoint of a Service runs another application than the others."""
        service = probed_service(attempt, self._evidence)
        responses = [each.exchange for each in attempt.responses if each.url == attempt.destination]
        found = why_content_differs(service, responses, self._evidence) if service else None
        if found is None:
            return None
        finding, odd = found
        if finding.is_note:
            self._note(finding)
            return None
        return _Fault(punctuated(finding), odd[0], url, share=len(odd) / len(responses))

    def _reused_address(self, attempt: Attempt, url: Destination) -> _Fault | None:
        """Return the fault if an endpoint's address has passed to another pod."""
        service = probed_service(attempt, self._evidence)
        connects = attempt.made_for("connect")
        for connect in connects:
            if not service or connect.endpoint not in self._evidence.pods_by_address:
                continue
            if finding := invalid_endpoint(service, connect.endpoint, self._evidence):
                return _Fault(punctuated(finding), connect, url, share=1 / len(connects))
        return None

    def _added_backend(self, attempt: Attempt, response: Response) -> _Fault | None:
        """Return the fault if another application has joined the weighted backends of a rule."""
        stage = stage_of(attempt, response, self._evidence)
        if stage is None or attempt.decision is None or len(attempt.onward) < 2:
            return None
        today = stage.decide(self._evidence)
        if len(today.upstreams) < 2:
            return None
        for other in by_undo(Alternative(stage, today, today), response.url.host, self._evidence):
            if found := verdicts.added_backend(other, attempt.onward, self._evidence):
                finding, odd = found
                shares = [
                    share
                    for backend, share in attempt.decision.backends
                    if odd.receiver in backend.endpoints
                ]
                return _Fault(finding, odd, response.url, share=sum(shares) or 1.0)
        return None

    async def _wrong_response(self, attempt: Attempt, response: Response) -> Finding | None:
        """Return the cause if a status below 500 is a failure; otherwise, add notes on it."""
        url, exchange = response
        if certificate := self._wrong_certificate(response):
            self._note(certificate)
        if exchange.location and exchange.http_status // 100 == 3:
            return await self._wrong_redirect(attempt, response)
        if not is_error(exchange):
            return await self._wrong_content(attempt, response)
        symptom = f"gets HTTP {exchange.http_status}"
        finding = await self._blame(attempt, response, symptom, known=None)
        if finding is None:
            self._notes.append(
                f"the network works, but the server rejects the request for {url_text(url)} "
                f"(HTTP {exchange.http_status})"
            )
        return finding

    async def _wrong_content(self, attempt: Attempt, response: Response) -> Finding | None:
        """Return the cause if another server should have responded."""
        stage = stage_of(attempt, response, self._evidence)
        if stage is None:
            return None
        is_explained = False
        for alternative in alternatives(stage, response, self._evidence, has_failed=False):
            # Older changes no longer matter then, but another object's equal rule does.
            if is_explained and alternative.undo:
                continue
            other = await self._served(alternative)
            if other is None:
                continue
            finding = verdicts.compare(alternative, response, other, self._evidence)
            if finding is None:
                continue
            if verdicts.is_retargeted(alternative, self._evidence):
                self._new_target = self._new_target or finding
                is_explained = True
            elif finding.is_note:
                self._note(finding)
                break
            else:
                return finding
        return None

    async def _wrong_redirect(self, attempt: Attempt, first: Response) -> Finding | None:
        """Follow a redirect within the cluster; return the cause if that ends in a failure."""
        chain, urls = await self._follow(first)
        last_url, last = chain[-1]
        if is_loop(urls):
            stages = [stage_of(attempt, response, self._evidence) for response in chain]
            handlings = [stage.decide(self._evidence) for stage in stages if stage]
            rule = next((each.rule for each in handlings if each.location), None)
            known: Finding | None = punctuated(loop_finding(urls, rule))
            symptom = "is redirected in a loop"
        elif is_error(last):
            known, symptom = None, f"ends with '{last.text}'"
        else:
            ending = "which trace does not request" if len(urls) > len(chain) else ""
            ending = ending or f"which responds with HTTP {last.http_status}"
            self._notes.append(f"the response redirects to {url_text(urls[-1])}, {ending}")
            return None
        for response in chain:
            if finding := await self._blame(attempt, response, symptom, known):
                return finding
        if known is None:
            self._notes.append(f"the response redirects to {url_text(last_url)} ({last.text})")
        return known

    async def _follow(self, first: Response) -> tuple[list[Response], list[Destination]]:
        """Return the responses to a chain of redirects, and its URLs, which may be one more."""
        chain, urls = [first], [first.url]
        while True:
            url, exchange = chain[-1]
            is_redirect = exchange.location and exchange.http_status // 100 == 3
            following = redirected(url, exchange.location) if is_redirect else None
            if following is None:
                return chain, urls
            urls.append(following)
            server = None if is_loop(urls) else await self._server_of(following, chain[-1])
            response = await self._get(following, server) if server else None
            if response is None:
                return chain, urls
            chain.append(Response(following, response))

    async def _server_of(self, url: Destination, previous: Response) -> Server | None:
        """Return where to send a redirected request; None unless the cluster serves its host."""
        if url.host == previous.url.host:
            return previous.exchange.address, url.port
        with contextlib.suppress(PodwireError, OSError):
            target = await self._targets.of_version(self._evidence.version).target(
                url_text(url), udp=False
            )
            if target.destination.kind and target.addresses:
                return target.addresses[0], url.port
        return None

    # Further requests

    async def _served(self, alternative: Alternative) -> Exchange | None:
        """Send a request as an alternative would; return the response if all backends serve it."""
        client = self._client_at(alternative.stage.sender)
        response = None
        for upstream in alternative.otherwise.upstreams:
            server = upstream.servers[0]
            response = await self._get(upstream.url, server, client)
            if response is None or not is_success(response):
                return None
        return response

    def _client_at(self, address: str) -> Client:
        """Return the proxy pod that has an address, or else the trace's client."""
        pod = self._evidence.pods_by_address.get(address)
        if pod is None:
            return self._sender.client
        return Client.of_pod(pod, machine_of(pod["spec"]["nodeName"], self._evidence), address)

    async def _get(
        self, url: Destination, server: Server, client: Client | None = None
    ) -> Exchange | None:
        """Request a URL; None if the client's machine cannot do it."""
        client = client or self._sender.client
        try:
            if not self._sender.nodes:
                await self._stack.enter_async_context(self._sender)
            await self._sender.include([client.node])
            if client.node not in self._sender.nodes:
                return None
            sender = self._sender.of_client(client)
            probe = await Requests(sender, self._targets, self._options, ProbeLog()).get(
                url, server
            )
        except PodwireError as error:
            self._notes.append(f"{url_text(url)} was not requested: {error}")
            return None
        return probe.exchange


def _with_fault(traced: Traced, fault: _Fault) -> Traced:
    """Return a trace in which the exchange of a fault has failed, and is the last one."""
    failed = as_failed(fault.exchange)
    if is_success(fault.exchange):
        failed = replace(failed, text=f"{failed.text} from the wrong server")
    elif not fault.exchange.http_status:
        failed = replace(failed, text=f"{failed.text}, but from the wrong server")
    probes = leading_to(failed.endpoint, traced.probes)
    same_purpose = [probe for probe in probes if probe.exchange.purpose == failed.purpose]
    shown = same_purpose[0]
    probes = [probe for probe in probes if probe is not shown]
    probes.append(shown._replace(exchange=failed))
    attempt = replace(
        traced.attempt,
        destination=fault.url,
        exchanges=tuple(probe.exchange for probe in probes),
        share=fault.share,
    )
    return replace(traced, attempt=attempt, probes=probes)
