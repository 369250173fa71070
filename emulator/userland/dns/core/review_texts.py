"""Words the results of a review of CoreDNS: its answers, and the reasons for wrong ones."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

import dns.rcode

from podwire.emulator.base.text.phrases import listed
from podwire.emulator.host.control.reasons import Reason
from podwire.emulator.net.addr import join_host_port
from podwire.emulator.userland.dns.core.dry_run import DNS_PORT
from podwire.emulator.userland.dns.core.own_names import ANY_LABEL
from podwire.emulator.userland.dns.core.verdict import ConfigDefect

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.host.control.dns_review import DnsAnswer, DnsRequest
    from podwire.emulator.userland.dns.core.corefile import Line
    from podwire.emulator.userland.dns.core.dry_run import Outcome
    from podwire.emulator.userland.dns.core.repairs import Repair
    from podwire.emulator.userland.dns.core.verdict import ConfigAssessment

MAX_LISTED: Final = 3
_NAMESPACE: Final = "kube-system"
_KUBECTL: Final = ("kubectl", "-n", _NAMESPACE)
_RESTART: Final[Sequence[str]] = (*_KUBECTL, "rollout", "restart", "deployment", "coredns")
_SHOW: Final[Sequence[str]] = (*_KUBECTL, "get", "configmap", "coredns", "-o", "yaml")
_DEPLOYMENT: Final = ("Deployment", "coredns", _NAMESPACE)
_LOOP: Final = "the address of Service kube-dns, where the queries loop"
# If no edit of the Corefile opens a port, the mistake is in the probe or the Service.
_KINDS: Final = {
    ConfigDefect.PROBE: "pod-probe",
    ConfigDefect.PORT: "target-port",
    ConfigDefect.LOOP: "dns-loop",
    ConfigDefect.REJECTED: "dns-corefile",
}


def _place(line: Line) -> str:
    return f"{line.file.rpartition('/')[2]}:{line.number}"


def answer_of(outcome: Outcome) -> DnsAnswer:
    """Describe the query that decides a lookup."""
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
        "rewritten": trail.rewritten.rstrip("."),
    }


def response_text(outcome: Outcome) -> str:
    """Return a clause on what CoreDNS does with a query."""
    answer = answer_of(outcome)
    question = answer["question"].replace(ANY_LABEL, "*")
    by = f"CoreDNS's {answer['answered_by']}" if answer["plugin"] else "no plugin of CoreDNS"
    if outcome.trail.loops:
        return f"{by} sends {question} to {answer['upstream']}, {_LOOP}"
    if answer["plugin"] in ("", "forward"):
        return f"{by} sends {question} to {answer['upstream'] or 'any server'}"
    if outcome.is_discarded:
        owner = outcome.trail.reply.answer[0].name.rstrip(".")
        return f"{by} answers {question} with records of the name {owner}, which resolvers discard"
    result = listed(answer["addresses"], MAX_LISTED) or answer["error"]
    return f"{by} answers {question} with {result}"


def _symptom(verdict: ConfigAssessment) -> str:
    outcome = verdict.outcome
    if outcome is None:
        return verdict.text
    text = response_text(outcome)
    service = outcome.check.service
    if service and not outcome.trail.loops:
        own = service.external_name or listed(sorted(outcome.check.addresses), MAX_LISTED)
        label = f"{service.namespace}/{service.name}".removeprefix("default/")
        text += f", but Service {label} is {own or 'without endpoints'}"
    if verdict.count_wrong > 1:
        text += f" ({verdict.count_wrong} lookups are wrong)"
    return text


def of_corefile(verdict: ConfigAssessment, *, is_pending: bool) -> Reason:
    """Describe the problem of a stored configuration, for which no repair is known yet."""
    kind = _KINDS.get(verdict.problem, "dns-answer")
    trail = verdict.outcome and verdict.outcome.trail
    if trail and trail.loops:
        kind = "dns-loop"
    elif trail and trail.plugin in ("", "forward", "kubernetes") and not trail.rewrite:
        kind = "dns-zone"
    cause = _symptom(verdict) + ("; its running pods have not loaded it yet" if is_pending else "")
    return Reason(kind, cause, "Examine the Corefile", [_SHOW], subject=_DEPLOYMENT)


def of_forwarding_loop(outcome: Outcome, request: DnsRequest) -> Reason:
    """Describe a zone that is forwarded to the Service of cluster DNS."""
    answer = answer_of(outcome)
    cause = (
        f"CoreDNS's {answer['answered_by']} sends {_pattern(outcome.check.name)} to "
        f"{answer['upstream']}, {_LOOP}"
    )
    config_map = request["config_map"]
    about = ("ConfigMap", config_map["metadata"]["name"] if config_map else "coredns", _NAMESPACE)
    return Reason("dns-loop", cause, "Forward them to another server; see", [_SHOW], subject=about)


def of_silent_upstream(outcome: Outcome, servers: Sequence[tuple[str, int]]) -> Reason:
    """Describe a lookup that waits in vain for the servers to which one of its queries goes."""
    answer, check = answer_of(outcome), outcome.check
    names = listed([ip if port == DNS_PORT else join_host_port(ip, port) for ip, port in servers])
    cause = (
        f"CoreDNS's {answer['answered_by']} sends {answer['question']} to {names}, "
        "and gets no response"
    )
    if answer["question"] != check.name.lower().rstrip("."):
        cause += f"; pod {check.pod} asks for that search name when it looks up {check.name}"
    remedy = "Forward to a server that responds; see"
    return Reason("dns-upstream", cause, remedy, [_SHOW], subject=_DEPLOYMENT)


def with_repair(reason: Reason, repair: Repair, request: DnsRequest) -> Reason:
    """Put the change or the mistakes before a problem, and make a repair its remedy."""
    commands: list[Sequence[str]]
    if undo := repair.undo:
        config_map, commands = undo["config_map"], [*undo["commands"]]
        mistake, action = _capitalized(undo["clause"]), undo["action"]
    else:
        config_map, key, file = _source_of(repair.path, request)
        data = {key: repair.version.text_of(repair.path)}
        patch = json.dumps({"data": data}, separators=(",", ":"))
        commands = [(*_KUBECTL, "patch", "configmap", config_map, "-p", patch)]
        mistake, action = f"{file} {listed(repair.mistakes)}", listed(repair.actions)
    if repair.lost:
        names = list(map(_pattern, repair.lost))
        action += f", after which {listed(names, MAX_LISTED)} will not resolve as now"
    return Reason(
        reason.kind if reason.kind.startswith("dns-") else "dns-corefile",
        f"{mistake}, so {reason.cause}",
        f"{_capitalized(action)}, and restart CoreDNS",
        [*commands, _RESTART],
        subject=("ConfigMap", config_map, _NAMESPACE),
    )


def _pattern(name: str) -> str:
    """Return the names that a sample stands for."""
    if name == f"{ANY_LABEL}.":
        return "names outside the other zones"
    return name.rstrip(".").replace(ANY_LABEL, "*")


def _source_of(path: str, request: DnsRequest) -> tuple[str, str, str]:
    """Return the ConfigMap and the key that a file comes from, and its name in a sentence."""
    if not path:
        assert request["config_map"] is not None
        return request["config_map"]["metadata"]["name"], "Corefile", "The Corefile"
    file = request["files"][path]
    name = f"The file {file['key']} of ConfigMap {_NAMESPACE}/{file['config_map']}"
    return file["config_map"], file["key"], name


def _capitalized(text: str) -> str:
    return text[0].upper() + text[1:]


def of_replica(verdict: ConfigAssessment, *, is_loaded: bool) -> Reason:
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
