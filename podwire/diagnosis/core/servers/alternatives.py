"""Lists the other ways in which the objects could handle a request.

A 404 from an application says nothing about who is at fault.  But if the request gets 200 when it
is sent as the objects would send it without some change, then that change is the cause.  So each
``Alternative`` is the ``Handling`` of the request with one difference, in this order:

1. An undo of the journal, the newest first.
2. The absence of a rule that hides an equal rule of another object.
3. The absence of a setting that alters the request, which covers what has never worked.
"""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from http import HTTPStatus
from itertools import chain
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.model.finding import Subject
from podwire.diagnosis.core.servers import handling
from podwire.diagnosis.core.servers.responses import is_success
from podwire.diagnosis.core.services.addresses import frontend_of
from podwire.diagnosis.core.views.objects import kubectl, label, show, subject
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.kube.apimachinery.objects import dig, items
from podwire.emulator.kube.counterfactuals import variants
from podwire.emulator.kube.gateway.attachment import names_host
from podwire.emulator.userland.ingress.core.routes import is_controller, routes_at, routes_of
from podwire.emulator.userland.ingress.core.rules import PREFIX, is_canary

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from podwire.diagnosis.core.model.attempt import Attempt, Response
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.servers.handling import Handling, Rule
    from podwire.emulator.kube.changes.undo import Undo

# The alternatives of one request; each costs a real request for each of its upstreams.
MAX_ALTERNATIVES: Final = 6
# The kinds that choose the Service for a request.
ROUTING_KINDS: Final = frozenset(
    ("Ingress", "IngressClass", "Gateway", "HTTPRoute", "ReferenceGrant", "Namespace")
)


class Stage(NamedTuple):
    """A Service or a proxy that a request passes; ``sender`` is the address that sends it on."""

    decide: Callable[[Evidence], Handling]
    sender: str
    is_proxy: bool = True


class Alternative(NamedTuple):
    """How a ``stage`` handles a request ``today``, and how it would ``otherwise``.

    The difference is an ``undo``; or a ``setting``, as a clause, with its ``remedy``; or else the
    absence of today's rule.
    """

    stage: Stage
    today: Handling
    otherwise: Handling
    undo: Undo | None = None
    setting: str = ""
    remedy: str = ""

    @property
    def deletes_object(self) -> bool:
        """Whether the difference is the undo of a creation."""
        return self.undo is not None and self.undo.result is None


def stage_of(attempt: Attempt, response: Response, evidence: Evidence) -> Stage | None:
    """Return the proxy that has received a request, or else the Service that it was sent to."""
    url, exchange = response
    if is_controller(evidence.pods_by_address.get(exchange.endpoint)):
        return Stage(partial(handling.at_ingress, url), exchange.endpoint)
    if attempt.decision is not None:
        return Stage(partial(handling.at_gateway, exchange.receiver, url), exchange.endpoint)
    if url.kind == "Service":
        service, port = Subject("Service", url.name, url.namespace), url.port
    elif frontend := frontend_of(exchange, evidence):
        service, port = subject("Service", frontend.service), frontend.port["port"]
    else:
        return None
    decide = partial(handling.at_service, service, port, url)
    return Stage(decide, attempt.client.ip, is_proxy=False)


def alternatives(
    stage: Stage, response: Response, evidence: Evidence, *, has_failed: bool
) -> list[Alternative]:
    """Return the distinct alternatives in which servers get a request, the most likely first."""
    today = stage.decide(evidence)
    same = Alternative(stage, today, today)  # the template, without a difference yet
    sources = [by_undo(same, response.url.host, evidence), by_hidden_rule(same, evidence)]
    if has_failed:
        sources += [_by_setting(same, evidence), _by_host_name(same, evidence)]
    has_timed_out = response.exchange.http_status == HTTPStatus.GATEWAY_TIMEOUT
    distinct: list[Alternative] = []
    is_edited = False
    for candidate in chain(*sources):
        otherwise = candidate.otherwise
        # A rule may have worked until the newer change, even if undoing that is not enough.
        if is_edited and candidate.deletes_object:
            continue
        is_edited |= otherwise.effect != today.effect or otherwise.services != today.services
        if not otherwise.upstreams or not all(each.servers for each in otherwise.upstreams):
            continue
        has_other_limit = has_timed_out and otherwise.timeouts != today.timeouts
        if otherwise.effect == today.effect and not has_other_limit:
            continue
        # Content can distinguish two servers, but not two requests to the same server.
        if (
            not has_failed
            and is_success(response.exchange)
            and otherwise.addresses & today.addresses
        ):
            continue
        distinct.append(candidate)
        if len(distinct) == MAX_ALTERNATIVES:
            break
    return distinct


def by_undo(same: Alternative, host: str, evidence: Evidence) -> Iterator[Alternative]:
    """Yield an alternative for each undo that may change what becomes of a request for a host."""
    suspects = search(evidence).where(lambda undo: _may_matter(undo, same, host))
    for undo, otherwise in suspects.trials(same.stage.decide):
        yield same._replace(otherwise=otherwise, undo=undo)


def _may_matter(undo: Undo, same: Alternative, host: str) -> bool:
    """Return whether an undo can send a request to other servers; most of a journal cannot."""
    key, today = undo.key, same.today
    if key.kind in ("Ingress", "HTTPRoute") and undo.result is None:
        return today.rule is not None and today.rule.subject[1:] == (key.name, key.namespace)
    if undo.result is None:
        return False
    if key.kind in ROUTING_KINDS:
        versions = filter(None, (undo.current, undo.result))
        return same.stage.is_proxy and any(_may_serve(obj, host) for obj in versions)
    if key.kind == "Service":
        return Subject("Service", key.name, key.namespace) in today.services
    is_edit_of_endpoints = key.kind in ("Pod", "EndpointSlice") and undo.current is not None
    return is_edit_of_endpoints and any(key.namespace == each.namespace for each in today.services)


def _may_serve(obj: Object, host: str) -> bool:
    if obj["kind"] == "Ingress":
        return bool(routes_at(list(routes_of(obj)), host))
    return not items(obj, "spec", "hostnames") or names_host(obj, host)


def _replaced(rule: Rule, obj: Object | None, evidence: Evidence) -> Evidence:
    """Return the evidence with another version of a rule's object, or without the object."""
    others = [each for each in evidence.all(rule.kind) if each is not rule.obj]
    objects = {**evidence.objects, rule.kind: [*others, obj] if obj else others}
    return replace(evidence, objects=objects)


def by_hidden_rule(same: Alternative, evidence: Evidence) -> Iterator[Alternative]:
    """Yield the alternative in which another object's rule for the same requests applies."""
    rule = same.today.rule
    if rule is None or not same.stage.is_proxy:
        return
    otherwise = same.stage.decide(_replaced(rule, None, evidence))
    hidden = otherwise.rule
    if hidden is not None and hidden.scope == rule.scope and not is_canary(hidden.obj):
        yield same._replace(otherwise=otherwise)


def _by_setting(same: Alternative, evidence: Evidence) -> Iterator[Alternative]:
    """Yield the alternatives without an annotation of an Ingress, or a filter of a route."""
    rule = same.today.rule
    if rule is None or not same.stage.is_proxy:
        return
    # A rewrite may confine clients to a part of the server, so only its author can correct it.
    remedy = Remedy("Correct or remove that setting; see", show(rule.obj, rule.kind.lower()))
    for setting, changed in _without_each_setting(rule):
        otherwise = same.stage.decide(_replaced(rule, changed, evidence))
        yield same._replace(otherwise=otherwise, setting=f"{rule} has {setting}", remedy=remedy)


def _without_each_setting(rule: Rule) -> Iterator[tuple[str, Object]]:
    for variant in variants(rule.obj, [("metadata", "annotations")]):
        if str(variant.path[-1]).startswith(PREFIX):
            yield f"the annotation {variant.path[-1]}: {variant.value}", variant.changed
    rules = items(rule.obj, "spec", "rules")
    for number, route_rule in enumerate(rules):
        filters = items(route_rule, "filters")
        for index, removed in enumerate(filters):
            edited = {**route_rule, "filters": filters[:index] + filters[index + 1 :]}
            spec = {**rule.obj["spec"], "rules": [*rules[:number], edited, *rules[number + 1 :]]}
            setting = f"a {removed.get('type')} filter in rules[{number}]"
            yield setting, {**rule.obj, "spec": spec}


def _by_host_name(same: Alternative, evidence: Evidence) -> Iterator[Alternative]:
    """Yield the alternative in which the target of an ExternalName gets its own host name."""
    rule = same.today.rule
    for upstream in same.today.upstreams:
        alias = evidence.get(*upstream.services[0])
        name = dig(alias, "spec", "externalName")
        if rule is None or alias is None or not name:
            continue
        name = name.removesuffix(".")
        remedy = f"Use the name {name}, or make the server accept {upstream.url.host}"
        if rule.kind == "Ingress" and len(list(routes_of(rule.obj))) == 1:
            option = f"{PREFIX}upstream-vhost={name}"
            command = kubectl("annotate", rule.obj, "ingress", "--overwrite", option)
            remedy = Remedy("Send the server its own name", command)
        renamed = upstream._replace(url=upstream.url._replace(host=name))
        yield same._replace(
            otherwise=same.today._replace(upstreams=(renamed,)),
            setting=(
                f"Service {label(alias)} has the externalName {name}, which does not change the "
                f"Host header {upstream.url.host}"
            ),
            remedy=remedy,
        )
