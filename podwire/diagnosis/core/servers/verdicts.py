"""Decides what it means that an alternative gets a request served, and words the finding.

If the real request has failed, the alternative's difference is the cause, unless something newer
has broken the servers that the request reaches today: a route that was moved to a new Service, and
worked, is not at fault when that Service later loses its pods.

If the real request has succeeded too, only the content differs, and most such changes are meant,
like a new version or a new route for one path.  Three are not:

- Two objects have a rule for the very same requests.
- The request has lost its rule, and falls to a catch-all rule of another object.
- Another rule, or a change of other objects than the rule and its Services, leads to another
  application.

The last two do not count if the request was handled in today's way before, because that is what a
repair looks like in the journal.

If a user has edited the request's own rule or Service so that it leads to another application, the
cluster does what the edit asks for.  The trace is delivered, and its cause names the edit.
"""

from __future__ import annotations

from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.journal.search import MAX_TRIALS, after
from podwire.diagnosis.core.journal.undoing import by_undoing, continued, kind_in
from podwire.diagnosis.core.model.finding import (
    Depth,
    Finding,
    FindingKind,
    Subject,
    as_clause,
    reworded,
)
from podwire.diagnosis.core.servers.alternatives import ROUTING_KINDS
from podwire.diagnosis.core.servers.handling import host_rank
from podwire.diagnosis.core.servers.responses import has_other_content
from podwire.diagnosis.core.services.applications import is_stranger
from podwire.diagnosis.core.services.membership import TOGETHER_S
from podwire.diagnosis.core.views.objects import kubectl, listed, punctuated, show
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.diagnosis.core.views.selectors import pod_labels
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import capitalized
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, items, name_of, namespace_of
from podwire.emulator.kube.changes.records import key_of, object_of
from podwire.emulator.kube.changes.undo import Undo
from podwire.emulator.kube.client.meta import created_at
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.ingress.core.routes import routes_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.diagnosis.core.model.attempt import Attempt, Destination, Exchange, Response
    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.diagnosis.core.servers.alternatives import Alternative
    from podwire.diagnosis.core.servers.handling import Handling, Rule, Upstream
    from podwire.emulator.kube.changes.records import ObjectChange

# The causes that lie in a proxy's rules.
_OF_RULES: Final = (
    FindingKind.INGRESS_CLASS,
    FindingKind.INGRESS_BACKEND,
    FindingKind.INGRESS_HOST,
    FindingKind.INGRESS_PATH,
    FindingKind.GATEWAY_CONDITION,
    FindingKind.GATEWAY_UNCLAIMED,
    FindingKind.GATEWAY_NO_RULE,
    FindingKind.GATEWAY_TIMEOUT,
    FindingKind.RULE_CONFLICT,
    FindingKind.REDIRECT_LOOP,
    FindingKind.MISROUTED,
)
# The causes that a Service can have which was never meant to get these requests.
_OF_UNUSED_SERVICES: Final = (
    FindingKind.NO_SELECTOR,
    FindingKind.SELECTOR_MISMATCH,
    FindingKind.SELECTOR_NAMESPACE,
    FindingKind.SCALED_TO_ZERO,
    FindingKind.TARGET_PORT,
)


def may_be_misrouted(known: Finding | None) -> bool:
    """Return whether the cause that other layers have found leaves room for a wrong rule."""
    if known is None or known.depth is Depth.UNKNOWN:
        return True
    return known.kind in (*_OF_RULES, *_OF_UNUSED_SERVICES)


def blame(
    alternative: Alternative,
    url: Destination,
    symptom: str,
    known: Finding | None,
    evidence: Evidence,
) -> Finding | None:
    """Return the cause of a failed request that an alternative serves; None if that is ``known``.

    ``symptom`` is a predicate on the request, such as "gets HTTP 404".
    """
    undo = alternative.undo
    if known is not None and known.depth is Depth.UNKNOWN:
        known = None
    is_superseded = _is_superseded(alternative, evidence)
    if _is_conflict(alternative, evidence):
        detail = as_clause(known.problem) if known else f"the request {symptom}"
        finding = conflict(alternative, is_winner_wrong=True, outcome=f"; there, {detail}")
        remedy = known.remedy if known and is_superseded else finding.remedy
        return punctuated(replace(finding, remedy=remedy))
    if is_superseded or (known and (undo is None or undo.key.kind not in ROUTING_KINDS)):
        return None
    if known and undo and known.kind in _OF_RULES:
        return following(known, undo)
    finding = _about_difference(alternative, url, symptom)
    if known:
        finding = reworded(finding, f"{finding.problem}; {as_clause(known.problem)}")
    return punctuated(finding)


def compare(
    alternative: Alternative, response: Response, other: Exchange, evidence: Evidence
) -> Finding | None:
    """Return a finding or a note if a request that has succeeded would get ``other`` instead."""
    url, exchange = response
    if not has_other_content(exchange, other, evidence):
        return None
    if _is_conflict(alternative, evidence):
        hidden = alternative.otherwise.rule
        assert hidden is not None
        # A URL does not show which of the two objects the user means.
        is_traced = "://" not in url.label and (url.name, url.namespace) == hidden.subject[1:]
        is_winner_wrong = is_traced or _was_recreated(hidden, evidence)
        return punctuated(conflict(alternative, is_winner_wrong=is_winner_wrong))
    if alternative.undo is None or not _reaches_other_application(alternative, evidence):
        return None
    if _is_restoration(alternative, evidence):
        return None
    if is_retargeted(alternative, evidence):
        return _about_new_target(alternative, url, evidence)
    finding = punctuated(_about_difference(alternative, url, "gets other content"))
    return replace(finding, is_note=_is_refinement(alternative))


def is_retargeted(alternative: Alternative, evidence: Evidence) -> bool:
    """Return whether the difference is an edit of where the request's own rule or Service leads."""
    today, otherwise, undo = alternative.today, alternative.otherwise, alternative.undo
    if undo is None or not undo.differences or today.rule is None or otherwise.rule is None:
        return False
    if (today.rule.subject, today.rule.scope) != (otherwise.rule.subject, otherwise.rule.scope):
        return False
    edited = Subject(kind_in(evidence, undo.key), undo.key.name, undo.key.namespace)
    return edited == today.rule.subject or edited in today.services


def added_backend(
    alternative: Alternative, onward: Sequence[Attempt], evidence: Evidence
) -> tuple[Finding, Exchange] | None:
    """Return a finding and a response if a change has added another application to a rule."""
    today, otherwise, undo = alternative.today, alternative.otherwise, alternative.undo
    if undo is None or today.rule is None or not set() < otherwise.addresses < today.addresses:
        return None
    responses = [response.exchange for each in onward for response in each.responses]
    right = [each for each in responses if each.endpoint in otherwise.addresses]
    odd = [each for each in responses if each.endpoint in today.addresses - otherwise.addresses]
    pods = evidence.pods_by_address
    if undo.key.kind != "HTTPRoute" or not right or not odd or odd[0].endpoint not in pods:
        return None
    right_pods = [pods[each.endpoint] for each in right if each.endpoint in pods]
    if not is_stranger(pods[odd[0].endpoint], right_pods):
        return None
    if not has_other_content(odd[0], right[0], evidence):
        return None
    added = listed(f"Service {name.name}" for name in sorted(today.services - otherwise.services))
    cause = (
        f"{today.rule} sends some requests to {added}, which responds with other content than "
        f"{_destination(otherwise)}; {undo.clause}."
    )
    remedy = _undo_remedy(undo)
    return Finding(FindingKind.MISROUTED, Depth.SERVICE, cause, remedy, today.rule.subject), odd[0]


# Two rules for the same requests


def _is_conflict(alternative: Alternative, evidence: Evidence) -> bool:
    """Return whether the alternative's rule exists today too, and is hidden by an equal one."""
    winner, hidden = alternative.today.rule, alternative.otherwise.rule
    if winner is None or hidden is None or winner.subject == hidden.subject:
        return False
    return winner.scope == hidden.scope and evidence.get(*hidden.subject) == hidden.obj


def conflict(alternative: Alternative, *, is_winner_wrong: bool, outcome: str = "") -> Finding:
    """Return the finding that today's rule hides the alternative's.

    ``outcome`` continues the cause with what happens to a request at the winner's servers.
    """
    winner, hidden = alternative.today.rule, alternative.otherwise.rule
    assert winner is not None
    assert hidden is not None
    cause = (
        f"{winner} and {hidden} both have a rule for {winner.scope}, and {winner} takes "
        f"precedence, so requests go to {_destination(alternative.today)} instead of "
        f"{_destination(alternative.otherwise)}{outcome}"
    )
    remedy: str = Remedy(
        "Remove the rule from one of them; see", show(winner.obj, winner.kind.lower())
    )
    if is_winner_wrong:
        remedy = _remove_rule(winner) or remedy
    finding = Finding(FindingKind.RULE_CONFLICT, Depth.SERVICE, cause, remedy, winner.subject)
    undo = alternative.undo
    # A change that is older than the hidden rule has taken nothing from it.
    if undo is not None and undo.change["time"] > created_at(hidden.obj) + TOGETHER_S:
        return following(finding, undo)
    return finding


def _remove_rule(rule: Rule) -> str:
    """Return the remedy that removes only one path of an Ingress; "" if there is none."""
    if rule.kind != "Ingress":
        return ""
    routes = list(routes_of(rule.obj))
    if len(routes) == 1:
        return Remedy(
            f"Delete {rule}, which has no other rule", kubectl("delete", rule.obj, "ingress")
        )
    route = next(route for route in routes if (route.host, route.match) == rule[2:])
    if route.field[1] != "rules":
        return ""
    # The API server rejects a rule without paths.
    is_only_path = len(rule.obj["spec"]["rules"][route.field[2]]["http"]["paths"]) == 1
    field = route.field[:3] if is_only_path else route.field[:-1]
    operation = f'[{{"op":"remove","path":"/{"/".join(map(str, field))}"}}]'
    command = kubectl("patch", rule.obj, "ingress", "--type=json", "-p", operation)
    return Remedy(f"Remove that path from {rule}", command)


def _was_recreated(rule: Rule, evidence: Evidence) -> bool:
    """Return whether an object has lost its age, and with it its precedence."""
    return any(
        change["after"] is None and _is_about(change, rule) for change in evidence.object_changes
    )


def _is_about(change: ObjectChange, rule: Rule) -> bool:
    kind, obj = rule.kind.partition(".")[0], rule.obj
    return key_of(object_of(change))[1:] == (kind, namespace_of(obj), name_of(obj))


# The journal


def _is_superseded(alternative: Alternative, evidence: Evidence) -> bool:
    """Return whether today's servers were edited after the alternative's difference arose."""
    undo, rule = alternative.undo, alternative.today.rule
    for change in reversed(evidence.object_changes):
        if undo is not None and change["time"] <= undo.change["time"]:
            return False
        if undo is None and rule and _is_about(change, rule):
            return False
        if change["before"] is not None and _touches(change, alternative.today, evidence):
            return True
    return False


def _touches(change: ObjectChange, today: Handling, evidence: Evidence) -> bool:
    """Return whether a change is about a request's Services, their pods, or the files of those."""
    before = change["before"]
    assert before is not None
    key = key_of(before)
    if change["after"] is not None and _same_but_for_metadata(before, change["after"], key.kind):
        return False
    for name in today.services:
        if key.namespace != name.namespace:
            continue
        if (key.kind, key.name) == name[:2]:
            return True
        if service_selects(dig(evidence.get(*name), "spec", "selector"), pod_labels(before)):
            return key.kind in ("Pod", "Deployment", "StatefulSet", "DaemonSet")
    for address in today.addresses:
        for volume in items(evidence.pods_by_address.get(address), "spec", "volumes"):
            if key.kind == "ConfigMap" and dig(volume, "configMap", "name") == key.name:
                return True
    return False


def _same_but_for_metadata(before: Object, after_change: Object, kind: str) -> bool:
    """Return whether an update leaves all that decides how servers respond."""
    if kind == "Pod":
        has_same_labels = pod_labels(before) == pod_labels(after_change)
        return has_same_labels and before["spec"] == after_change["spec"]
    return {**before, "metadata": None} == {**after_change, "metadata": None}


def _is_restoration(alternative: Alternative, evidence: Evidence) -> bool:
    """Return whether the request was already handled as it is today before an undo's change."""
    undo = alternative.undo
    assert undo is not None
    earlier = [
        change
        for change in reversed(evidence.object_changes)
        if change["time"] <= undo.change["time"] and key_of(object_of(change)) == undo.key
    ]
    for change in islice(earlier, MAX_TRIALS):
        if change["is_partial"]:
            continue
        past = Undo(change, (), undo.current, change["before"])
        if alternative.stage.decide(after(past, evidence)).effect != alternative.today.effect:
            continue
        # Before a host had a rule, a catch-all got its requests; that was no earlier choice.
        today, otherwise = alternative.today.rule, alternative.otherwise.rule
        is_same_host = today is not None and otherwise is not None and today.host == otherwise.host
        if change["before"] is not None or (undo.current is None and is_same_host):
            return True
    return False


def _is_refinement(alternative: Alternative) -> bool:
    """Return whether the difference is a new rule for a part of another rule's requests."""
    today, otherwise = alternative.today.rule, alternative.otherwise.rule
    assert today is not None
    assert otherwise is not None
    if today.host != otherwise.host:
        return host_rank(today.host) > host_rank(otherwise.host)
    is_exact = today.match.startswith("Exact")
    if is_exact != otherwise.match.startswith("Exact"):
        return is_exact
    # A rule that is more specific in another way than by an exact path has a longer description.
    return len(today.match) > len(otherwise.match)


def _reaches_other_application(alternative: Alternative, evidence: Evidence) -> bool:
    pods = evidence.pods_by_address
    present = [pods[ip] for ip in alternative.today.addresses if ip in pods]
    former = [pods[ip] for ip in alternative.otherwise.addresses if ip in pods]
    return bool(present and former) and all(is_stranger(pod, former) for pod in present)


# Sentences


def _about_difference(alternative: Alternative, url: Destination, symptom: str) -> Finding:
    """Return the finding that a change or a setting has a symptom."""
    today, otherwise, undo = alternative.today, alternative.otherwise, alternative.undo
    difference, remedy = alternative.setting, alternative.remedy
    if undo is not None:
        difference, remedy = capitalized(undo.clause), _undo_remedy(undo)
    before = "before, it went" if undo else "otherwise, it would go"
    cause = (
        f"{difference}, so the request for {url.host}{url.path} {_fate(today, otherwise)} and "
        f"{symptom}; {before} to {_with_details(otherwise, today)}, which serves it"
    )
    rule = today.rule or otherwise.rule
    assert rule is not None
    return Finding(FindingKind.MISROUTED, Depth.SERVICE, cause, remedy, rule.subject)


def _about_new_target(alternative: Alternative, url: Destination, evidence: Evidence) -> Finding:
    """Return the cause of a delivered request that an edit has sent to another application."""
    today, undo = alternative.today, alternative.undo
    assert undo is not None
    assert today.rule is not None
    cause = (
        f"Requests for {url.host}{url.path} now reach {_applications(today, evidence)} instead of "
        f"{_applications(alternative.otherwise, evidence)}, and get other content, because "
        f"{undo.clause}."
    )
    remedy = by_undoing(undo, "If that was not intended, undo that change")
    return Finding(FindingKind.MISROUTED, Depth.SERVICE, cause, remedy, today.rule.subject)


def _applications(handling: Handling, evidence: Evidence) -> str:
    """Name the workloads whose pods get a request."""
    pods = evidence.pods_by_address
    workloads = {workload_of(pods[ip]) for ip in handling.addresses if ip in pods}
    return listed(f"{workload.kind} {workload.name}" for workload in sorted(workloads))


def following(finding: Finding, undo: Undo) -> Finding:
    """Return a finding whose cause also names the change behind it, and whose remedy undoes it."""
    return continued(finding, f"this follows a change: {undo.clause}", _undo_remedy(undo))


def _undo_remedy(undo: Undo) -> str:
    """Return the remedy for a change that the cause has described."""
    name = f"{undo.key.kind} {undo.key.name}"
    if undo.result is None:
        advice = f"Delete the new {name}, with all of its rules"
    elif undo.current is None:
        advice = f"Create the deleted {name} again"
    else:
        advice = "Undo that change"
    return by_undoing(undo, advice)


def _fate(today: Handling, otherwise: Handling) -> str:
    """Return a predicate on what becomes of a request today."""
    if today.rule is None:
        return "matches no rule"
    if today.location:
        return f"is redirected to {today.location}"
    fate = f"goes to {_with_details(today, otherwise)}"
    if otherwise.rule is not None and otherwise.rule.subject != today.rule.subject:
        fate += f" by the rule of {today.rule} for {today.rule.scope}"
    return fate


def _destination(handling: Handling) -> str:
    names = listed(f"Service {upstream.services[-1].name}" for upstream in handling.upstreams)
    return names or handling.location or "no backend"


def _with_details(handling: Handling, other: Handling) -> str:
    """Name the destination of a request, with what distinguishes it from that of ``other``."""
    text = _destination(handling)
    if len(handling.upstreams) != 1 or len(other.upstreams) != 1:
        return text
    (own,), (compared,) = handling.upstreams, other.upstreams
    if own.services[-1] == compared.services[-1] and own.servers != compared.servers:
        text += f" at {listed(join_host_port(*server) for server in own.servers) or 'no endpoint'}"
    if _request_text(own) != _request_text(compared):
        text += f" as {_request_text(own)}"
    return text


def _request_text(upstream: Upstream) -> str:
    return f"{upstream.url.scheme}://{upstream.url.host}{upstream.url.path}"
