"""Answers single flows with ``podwire trace``, which sends real packets."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, cast

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.http_urls import split_url
from podwire.emulator.diagnosis.core.attempt import UNANSWERED
from podwire.emulator.diagnosis.core.dns.names import alias_of_address
from podwire.emulator.diagnosis.core.objects import (
    endpoints_of,
    external_addresses,
    ports_of,
    protocol_of,
)
from podwire.emulator.diagnosis.tracer import trace
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.net.addr import address_or_none, format_ip, ip_version, parse_ip
from podwire.emulator.net.stack.packet import DropReason
from podwire.emulator.reach.core.report import FlowResult
from podwire.emulator.reach.outside import MACHINE

if TYPE_CHECKING:
    from podwire.emulator.diagnosis.core.attempt import Exchange
    from podwire.emulator.diagnosis.trace_result import Traced
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.reach.core.ends import End
    from podwire.emulator.reach.core.flows import Question
    from podwire.emulator.reach.core.report import Verdict
    from podwire.emulator.reach.lab import Lab

# The groups of pods of one workload that are traced; a DaemonSet can have one on each node.
MAX_CLIENTS: Final = 16
_UNENFORCED: Final = "a policy that Podwire does not enforce may select"


async def answer(lab: Lab, question: Question) -> FlowResult:
    """Trace a flow from each kind of its client's pods; raises UsageError for an unknown name."""
    try:
        verdict, cause, is_undefined = await _verdict(lab, question)
    except UsageError as error:
        # The name may exist outside the cluster, or be a replica that was not started.
        host = re.fullmatch(r"([a-z][\w-]*(?:\.[\w-]+)+\.?):\d+", question.target)
        if host and str(error).startswith("TO:"):
            return FlowResult(*question[:5], "unknown", _unresolved(host[1]))
        text = str(error).replace("FROM:", "from:", 1).replace("TO:", "to:", 1)
        raise UsageError(f"{question.origin}: {text}" if question.origin else text) from None
    return FlowResult(*question[:5], verdict, cause, is_undefined)


def _unresolved(name: str) -> str:
    return f"{name} is no Service or pod that runs here; for an outside host, write its address"


async def _verdict(lab: Lab, question: Question) -> tuple[Verdict, str, bool]:
    source, targets = _in_full(question.source, question.namespace), _targets(lab, question)
    ends = [each for each in lab.ends if each.name == source]
    if source in lab.workloads and not ends:
        return "blocked" if lab.outage.nodes else "unknown", lab.why_absent(source), False
    clients = [_client_of(each) for each in ends[:MAX_CLIENTS]] or [_other_client(lab, question)]
    results = []
    for namespace, client, address in clients:
        if address:
            targets = _from_outside(lab, question) or targets
        status = _with_outside_address(lab.status, address) if address else lab.status
        for target in targets:
            traced = await trace(
                *(lab.api, status, lab.cluster.injector(lab.api), client, target),
                namespace=namespace,
                udp=question.protocol == "udp",
                transport=lab.cluster.control,
            )
            results.append(_result(lab, traced))
    if question.protocol == "sctp":
        return "unknown", "SCTP is not emulated", False
    verdicts = {verdict for verdict, _, _ in results}
    worst = max(results, key=lambda each: (each[0] == "unknown", each[0] != "open"))
    is_mixed = len(verdicts) > 1 and "unknown" not in verdicts
    return "partial" if is_mixed else worst[0], worst[1], any(each[2] for each in results)


def _in_full(name: str, namespace: str) -> str:
    return name if name.count("/") == 2 else f"{namespace}/{name}"


def _client_of(end: End) -> tuple[str, str, str]:
    assert end.pod is not None
    return namespace_of(end.pod), f"pod/{name_of(end.pod)}", ""


def _other_client(lab: Lab, question: Question) -> tuple[str, str, str]:
    """Return the namespace and the name for trace, and the address if it is an outside one."""
    namespace, _, name = _in_full(question.source, question.namespace).partition("/")
    if (address := address_or_none(name)) is None:
        return namespace, name, ""
    if ip_version(address) == 4 and lab.add_outside(address):
        return namespace, MACHINE, name
    if node := next((node for node, own in lab.nodes.items() if own == name), None):
        return namespace, node, ""
    if pod := lab.evidence.pods_by_address.get(name):
        return namespace_of(pod), f"pod/{name_of(pod)}", ""
    raise UsageError(f"from: {name} is not the IPv4 address of a pod, a node or an outside host")


def _targets(lab: Lab, question: Question) -> list[str]:
    """Return the target for trace; the names of a report become Services' names or addresses."""
    host, colon, port = split_url(question.target)[1].partition(":")
    address = address_or_none(host)
    if address is not None and ip_version(address) == 4 and not lab.own_ranges.has(address):
        lab.add_outside(address)
    name, colon, port = question.target.partition(":")
    if not colon:
        raise UsageError(f"to: {name!r} needs a port, as in {name}:80")
    namespace, _, rest = _in_full(name, question.namespace).partition("/")
    if name.count("/") == 2 and rest.startswith("service/"):
        return [f"{rest.removeprefix('service/')}.{namespace}:{port}"]
    if name.count("/") == 2 or rest.startswith("cronjob/"):
        ends = (each for each in lab.ends if each.name == f"{namespace}/{rest}")
        if found := [f"{format_ip(e.locations[0].address)}:{port}" for e in ends][:MAX_CLIENTS]:
            return found
    return [question.target]


def _from_outside(lab: Lab, question: Question) -> list[str]:
    """Return where a Service that is the target is exposed: its own addresses, or the nodes."""
    host, _, number = question.target.partition(":")
    *scope, name = host.replace("service/", "").split("/")
    name, *rest = name.split(".")
    service = lab.evidence.get("Service", name, (*scope, *rest, question.namespace)[0])
    for port in ports_of(service or {}):
        numbers = str(port["port"]), str(port.get("nodePort"))
        if service and number in numbers and protocol_of(port) == question.protocol:
            if number == numbers[0] and (addresses := external_addresses(service)):
                return [f"{each}:{number}" for each in addresses]
            nodes = [*lab.nodes.values()][:MAX_CLIENTS] if port.get("nodePort") else []
            return [f"{each}:{port['nodePort']}" for each in nodes]
    return []


def _with_outside_address(status: ClusterStatus, address: str) -> ClusterStatus:
    clients = [{**each, "ip": address} for each in status["clients"]]
    return cast("ClusterStatus", {**status, "clients": clients})


def _result(lab: Lab, traced: Traced) -> tuple[Verdict, str, bool]:
    attempt, connects = traced.attempt, traced.attempt.made_for("connect")
    service = lab.evidence.get("Service", attempt.destination.name, attempt.destination.namespace)
    addresses = {each.receiver[0] for each in connects}
    if service and attempt.destination.kind == "Service":
        addresses |= {each.ip for each in endpoints_of(service, None, lab.evidence)}
    has_host_pods = attempt.destination.kind not in ("", "Node") and not _is_api(lab, traced)
    targets = _ends_at(lab, addresses, with_hosts=has_host_pods)
    sources = _ends_at(lab, {attempt.client.ip}, with_hosts=bool(attempt.client.pod))
    is_by_dns = attempt.lookup is not None and attempt.lookup.source == "dns"
    if unknown := next((each for each in (*sources, *targets) if each.is_unknown), None):
        return "unknown", f"{_UNENFORCED} {unknown.name or 'cluster DNS'}", False
    if is_by_dns and lab.is_dns_unknown:
        return "unknown", f"{_UNENFORCED} cluster DNS", False
    if lab.why_api_is_down and _is_api(lab, traced):
        return "blocked", lab.why_api_is_down, False
    alias = dig(service, "spec", "externalName")
    is_missing = attempt.lookup is not None and attempt.lookup.error not in ("", *UNANSWERED)
    if is_missing and service and (found := alias_of_address(service, lab.evidence)):
        return "blocked", found.cause, False
    if is_missing and (alias or not attempt.destination.kind):
        return "unknown", _unresolved(alias or attempt.destination.host), False
    passed = [_has_passed(lab, traced, each) for each in connects]
    is_resolved = not (attempt.lookup and attempt.lookup.error)
    is_undefined = lab.has_policies and _is_undefined(lab, traced, sources, targets)
    if is_resolved and passed and all(passed):
        return "open", "", is_undefined
    cause = lab.reworded(traced.cause or traced.outcome, attempt.client.ip)
    return "partial" if is_resolved and any(passed) else "blocked", cause, is_undefined


def _is_api(lab: Lab, traced: Traced) -> bool:
    server = lab.blueprint.cluster["controlPlane"]
    connects = traced.attempt.made_for("connect")
    return any(each.receiver == (server["ip"], server["port"]) for each in connects)


def _ends_at(lab: Lab, addresses: set[str], *, with_hosts: bool) -> list[End]:
    own = (end for each in sorted(addresses) if each for end in lab.by_address[parse_ip(each)])
    return [each for each in own if with_hosts or not each.is_host]


def _has_passed(lab: Lab, traced: Traced, exchange: Exchange) -> bool:
    """Return whether a probe arrived; a real program may listen on undeclared ports."""
    is_refused = any(each["reason"] == DropReason.NO_SOCKET for each in exchange.steps)
    is_of_node = exchange.receiver[0] in lab.nodes.values()
    is_named = traced.attempt.destination.kind not in ("", "Node")
    return not exchange.failed or (is_refused and (is_named or not is_of_node))


def _is_undefined(lab: Lab, traced: Traced, sources: list[End], targets: list[End]) -> bool:
    """Return whether the host network, or an ipBlock that meets a cluster's address, takes part."""
    client, connects = traced.attempt.client, traced.attempt.made_for("connect")
    if client.ip in lab.nodes.values() or any(each.is_host for each in targets):
        return True
    is_translated = any(each.receiver[0] != each.address for each in connects)
    if not client.pod:
        return is_translated and any(end.ingress.conditions for end in targets)
    goals = {parse_ip(ip) for each in connects for ip in (each.address, each.receiver[0])}
    goals = {each for each in goals if is_translated or lab.used.has(each)}
    tests = [(c, goal) for end in sources for c in end.egress.conditions for goal in goals]
    tests += [(c, parse_ip(client.ip)) for end in targets for c in end.ingress.conditions]
    return any(condition.is_block and condition.peers.has(ip) for condition, ip in tests)
