"""Compares a replica of CoreDNS with the API's objects, and gives the reason for a difference."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final, NamedTuple

import dns.rcode

from podwire.emulator.base.text.phrases import listed
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.userland.dns.core.checks import checks
from podwire.emulator.userland.dns.core.cluster import ClusterNames
from podwire.emulator.userland.dns.core.corefile import CorefileError
from podwire.emulator.userland.dns.core.verdict import ConfigDefect, Requirements, repair

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.host.control.dns_review import DnsAnswer, DnsRequest, DnsReview
    from podwire.emulator.userland.dns.core.checks import Check
    from podwire.emulator.userland.dns.core.corefile import Line, ServerBlock
    from podwire.emulator.userland.dns.core.dry_run import Outcome
    from podwire.emulator.userland.dns.core.server import DnsServer, Environment
    from podwire.emulator.userland.dns.core.verdict import ConfigAssessment

MAX_LISTED: Final = 3
_KUBECTL: Final = ("kubectl", "-n", "kube-system")
_RESTART: Final[Sequence[str]] = (*_KUBECTL, "rollout", "restart", "deployment", "coredns")
_DEPLOYMENT: Final = ("Deployment", "coredns", "kube-system")
# If no edit of the Corefile opens a port, the mistake is in the probe or the Service.
_KINDS: Final = {
    ConfigDefect.PROBE: "pod-probe",
    ConfigDefect.PORT: "target-port",
    ConfigDefect.LOOP: "dns-loop",
    ConfigDefect.REJECTED: "dns-corefile",
}


class Replica(NamedTuple):
    """One run of CoreDNS; ``given`` must have no side effects.

    ``parse`` reads a text in the place of its Corefile, or that file for None.  ``live`` is the
    server that was built from ``loaded``; None if it does not serve.
    """

    given: Environment
    parse: Callable[[str | None], list[ServerBlock]]
    loaded: Sequence[ServerBlock]
    live: DnsServer | None


def review(
    replica: Replica, request: DnsRequest, port: int, probes: Mapping[str, int]
) -> DnsReview:
    """Assess what a replica serves, and what it would serve after a restart."""
    names = ClusterNames(pods=replica.given.cluster.pods)
    for each in request["services"]:
        names.service_changed(None, each)
        names.namespaces.add(each["metadata"]["namespace"])
    for each in request["slices"]:
        names.slice_changed(None, each)
    config_map = request["config_map"]
    text = config_map["data"]["Corefile"] if config_map else None
    actual = Requirements(replica.given, port, probes)
    ideal = Requirements(
        replica.given._replace(cluster=names, is_synced=lambda: True), port, probes
    )

    def assess(corefile: str | None, checks: Sequence[Check]) -> ConfigAssessment:
        return ideal.verdict(lambda: replica.parse(corefile), checks)

    try:
        is_loaded = replica.parse(text) == replica.loaded
    except CorefileError:
        is_loaded = False
    # With the standard Corefile, an answer can be wrong only if the replica's objects are.
    is_standard = is_loaded and text == request["standard"]
    wanted = [*checks(request, names, replica.given.cluster if is_standard else None)]
    running = actual.verdict(lambda: replica.loaded, wanted, replica.live) if replica.live else None
    is_right = running is not None and not running.problem
    stored, reason = assess(text, () if is_right and is_loaded else wanted), None
    if stored.problem and not _is_delegated(stored, names):
        reason = _of_corefile(stored, is_pending=is_right and not is_loaded)
        if config_map:
            # The repair for one name must not break the others.
            others = checks({**request, "name": ""}, names) if request["name"] else ()
            found = repair(text or "", request["standard"], [*wanted, *others], assess)
            reason = _with_repair(reason, config_map["metadata"]["name"], *found)
    elif running and running.problem and not stored.problem:
        reason = _of_replica(running, is_loaded=is_loaded)
    answer = _answer(running.outcome) if running and running.outcome and request["name"] else None
    if answer and not is_loaded:
        answer["answered_by"] += " of an earlier Corefile"
    is_in_effect = running is not None and not is_right
    return {"answer": answer, "reason": reason, "is_in_effect": is_in_effect}


def _is_delegated(verdict: ConfigAssessment, names: ClusterNames) -> bool:
    """Whether a name is left to another server in the cluster, which may know it."""
    upstream = verdict.outcome.trail.upstream if verdict.outcome else ""
    owners = {
        (key[0], e.service) for key, ends in names.slices.items() for e in ends if e.ip == upstream
    }
    owners.update(filter(None, [names.by_address.get(upstream)]))
    return bool(owners - {("kube-system", "kube-dns")})


def _place(line: Line) -> str:
    return f"{line.file.rpartition('/')[2]}:{line.number}"


def _answer(outcome: Outcome) -> DnsAnswer:
    trail = outcome.trail
    by = f"plugin {trail.plugin} ({_place(trail.line)})" if trail.line else "no plugin"
    if rule := trail.rewrite:
        by += f" after '{' '.join((rule.name, *rule.args))}' ({_place(rule.line)})"
    code = dns.rcode.to_text(dns.rcode.Rcode(trail.reply.rcode))
    return {
        "question": trail.request.name.rstrip("."),
        "addresses": outcome.addresses,
        "error": "" if outcome.addresses else code.replace("NOERROR", "NODATA"),
        "plugin": trail.plugin,
        "answered_by": by,
        "upstream": trail.upstream,
    }


def _symptom(verdict: ConfigAssessment) -> str:
    if verdict.outcome is None or (service := verdict.outcome.check.service) is None:
        return verdict.text
    answer = _answer(verdict.outcome)
    result = listed(answer["addresses"], MAX_LISTED) or answer["error"]
    does = f"answers {answer['question']} with {result}"
    if answer["plugin"] in ("", "forward"):
        does = f"sends {answer['question']} to {answer['upstream'] or 'any server'}"
    own = service.external_name or listed(sorted(verdict.outcome.check.addresses), MAX_LISTED)
    label = f"{service.namespace}/{service.name}".removeprefix("default/")
    more = f" ({verdict.count_wrong} lookups are wrong)" if verdict.count_wrong > 1 else ""
    by = f"CoreDNS's {answer['answered_by']}" if answer["plugin"] else "no plugin of CoreDNS"
    return f"{by} {does}, but Service {label} is {own or 'without endpoints'}{more}"


def _of_corefile(verdict: ConfigAssessment, *, is_pending: bool) -> Reason:
    kind, trail = (
        _KINDS.get(verdict.problem, "dns-answer"),
        verdict.outcome and verdict.outcome.trail,
    )
    if trail and trail.plugin in ("", "forward", "kubernetes") and not trail.rewrite:
        kind = "dns-zone"
    cause = _symptom(verdict) + ("; its running pods have not loaded it yet" if is_pending else "")
    show = (*_KUBECTL, "get", "configmap", "coredns", "-o", "yaml")
    return Reason(kind, cause, "Examine the Corefile", [show], subject=_DEPLOYMENT)


def _with_repair(reason: Reason, name: str, mistakes: Sequence[str], repaired: str) -> Reason:
    if not mistakes:
        return reason
    patch = json.dumps({"data": {"Corefile": repaired}}, separators=(",", ":"))
    return Reason(
        reason.kind if reason.kind.startswith("dns-") else "dns-corefile",
        f"The Corefile {listed(mistakes)}, so {reason.cause}",
        "Correct that, and restart CoreDNS",
        [(*_KUBECTL, "patch", "configmap", name, "-p", patch), _RESTART],
        subject=("ConfigMap", name, "kube-system"),
    )


def _of_replica(verdict: ConfigAssessment, *, is_loaded: bool) -> Reason:
    """Explain why a replica is wrong although the stored Corefile is right."""
    kind, problem, remedy = "dns-corefile", "has not loaded the current Corefile", "Restart CoreDNS"
    command, outcome = _RESTART, verdict.outcome
    if is_loaded and outcome and outcome.trail.plugin == "cache":
        kind, problem = "dns-answer", "has cached an outdated answer"
    elif is_loaded:
        kind, problem = "dns-answer", "has not received the API's current objects"
        remedy, command = "Find out why in its log", (*_KUBECTL, "logs", "-l", "k8s-app=kube-dns")
    service = outcome and outcome.check.service
    about = ("Service", service.name, service.namespace) if service else _DEPLOYMENT
    return Reason(
        kind, f"A DNS pod {problem}, so {_symptom(verdict)}", remedy, [command], subject=about
    )
