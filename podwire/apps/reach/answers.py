"""Answers single flows with ``podwire trace``, which sends real packets.

The user's names for a flow's two ends can each stand for several pods or addresses.  This module
finds them, traces each combination, and joins the verdicts that ``trace_verdicts.py`` gives them.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple, cast

from podwire.apps.reach.core.report import FlowResult
from podwire.apps.reach.lookups import why_unreliable
from podwire.apps.reach.outside import MACHINE
from podwire.apps.reach.policy_changes import content_of
from podwire.apps.reach.trace_influence import with_doubts
from podwire.apps.reach.trace_verdicts import TraceVerdict, unresolved, verdict_of
from podwire.diagnosis.core.views.objects import (
    external_addresses,
    ports_of,
    protocol_of,
)
from podwire.diagnosis.tracer import trace
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.http_urls import split_url
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.net.addr import address_or_none, format_ip, ip_version

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.reach.core.flows import Question
    from podwire.apps.reach.lab import Lab
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.kube.apimachinery.objects import Object

# The groups of pods of one workload that are traced; a DaemonSet can have one on each node.
MAX_CLIENTS: Final = 16
# A target such as ``db.example.com:5432``.
_DOTTED_HOST: Final = re.compile(r"([a-z][\w-]*(?:\.[\w-]+)+\.?):\d+")


class _Client(NamedTuple):
    """A source as ``trace`` takes it; only an outside host has an ``outside_address``."""

    namespace: str
    name: str
    outside_address: str = ""


async def answer(lab: Lab, question: Question) -> FlowResult:
    """Trace a flow from each kind of its client's pods; raises UsageError for an unknown name."""
    try:
        result = await _verdict(lab, question)
    except UsageError as error:
        host = _DOTTED_HOST.fullmatch(question.target)
        if not (host and str(error).startswith("TO:")):
            raise UsageError(_in_terms_of(question, str(error))) from None
        # The name may exist outside the cluster, or be a replica that was not started.
        result = unresolved(host[1])
    return FlowResult(
        namespace=question.namespace,
        source=question.source,
        target=question.target,
        protocol=question.protocol,
        expected=question.expected,
        verdict=result.verdict,
        cause=result.cause,
        depends_on_plugin=result.depends_on_plugin,
        _is_unenforced=bool(result.basis),
        _basis=_basis(lab, result),
    )


def _basis(lab: Lab, result: TraceVerdict) -> frozenset[tuple[str, str]]:
    """Return all that an unknown verdict depends on; without a packet, that is every policy."""
    if result.basis or result.verdict != "unknown":
        return result.basis
    basis = {("", result.cause)}
    for document in lab.inputs.documents:
        if document.object["kind"].endswith(("Policy", "NetworkSet", "Tier")):
            basis.add(("", f"{namespace_of(document.object)} {content_of(document.object)}"))
    for state in lab.policy_states.values():
        basis.add((state.policy.title, state.content))
    return frozenset(basis)


def _in_terms_of(question: Question, error: str) -> str:
    """Reword an error about the arguments of ``trace`` as one about the fields of a flow."""
    error = error.replace("FROM:", "from:", 1).replace("TO:", "to:", 1)
    return f"{question.origin}: {error}" if question.origin else error


async def _verdict(lab: Lab, question: Question) -> TraceVerdict:
    source = _with_namespace(question.source, question.namespace)
    targets = _targets(lab, question)
    ends = [end for end in lab.ends if end.name == source]
    if source in lab.workloads and not ends:
        return TraceVerdict("blocked" if lab.outage.nodes else "unknown", lab.why_absent(source))
    clients = [_pod_client(end.pod) for end in ends[:MAX_CLIENTS]] or [_other_client(lab, question)]
    lost_queries = {
        _pod_client(end.pod): await why_unreliable(lab, end) for end in ends[:MAX_CLIENTS]
    }

    results = []
    for client in clients:
        status = lab.status
        if client.outside_address:
            targets = _exposed_at(lab, question) or targets
            status = _with_outside_address(status, client.outside_address)
        for target in targets:
            traced = await trace(
                lab.api,
                status,
                lab.cluster.injector(lab.api),
                client.name,
                target,
                namespace=client.namespace,
                udp=question.protocol == "udp",
                transport=lab.cluster.control,
            )
            verdict = verdict_of(lab, traced, lost_queries.get(client, ""))
            results.append(await with_doubts(lab, traced.attempt, verdict))
    # A flow of SCTP was traced with TCP, only to validate its names.
    if question.protocol == "sctp":
        return TraceVerdict("unknown", "SCTP is not emulated")
    return _combined(results)


def _combined(results: Sequence[TraceVerdict]) -> TraceVerdict:
    """Return the verdict of several traces together, with the cause of the worst one."""
    worst = max(results, key=lambda result: (result.verdict == "unknown", result.verdict != "open"))
    verdict = worst.verdict
    if verdict != "unknown" and any(result.verdict != verdict for result in results):
        verdict = "partial"
    depends_on_plugin = any(result.depends_on_plugin for result in results)
    basis: set[tuple[str, str]] = set()
    for result in results:
        basis |= result.basis
    if basis:
        # The known results of the other pods can change too.
        basis.update(("", result.verdict) for result in results)
    return TraceVerdict(verdict, worst.cause, depends_on_plugin, frozenset(basis))


def _has_namespace(name: str) -> bool:
    """Return whether a name has the form NAMESPACE/KIND/NAME."""
    return name.count("/") == 2


def _with_namespace(name: str, default: str) -> str:
    return name if _has_namespace(name) else f"{default}/{name}"


# Clients


def _pod_client(pod: Object | None) -> _Client:
    assert pod is not None
    return _Client(namespace_of(pod), f"pod/{name_of(pod)}")


def _other_client(lab: Lab, question: Question) -> _Client:
    """Return the client for a source that is no workload: an address, or a name for ``trace``."""
    namespace, _, name = _with_namespace(question.source, question.namespace).partition("/")
    address = address_or_none(name)
    if address is None:
        return _Client(namespace, name)
    if ip_version(address) == 4 and lab.add_outside(address):
        return _Client(namespace, MACHINE, outside_address=name)
    for node, node_address in lab.nodes.items():
        if node_address == name:
            return _Client(namespace, node)
    if pod := lab.evidence.pods_by_address.get(name):
        return _pod_client(pod)
    raise UsageError(f"from: {name} is not the IPv4 address of a pod, a node or an outside host")


def _with_outside_address(status: ClusterStatus, address: str) -> ClusterStatus:
    """Return a status that makes ``trace`` send from one of the client machine's addresses."""
    clients = [{**client, "ip": address} for client in status["clients"]]
    return cast("ClusterStatus", {**status, "clients": clients})


# Targets


def _targets(lab: Lab, question: Question) -> list[str]:
    """Return the targets for ``trace``; a report's names become Services' names or addresses."""
    _create_outside_host(lab, question.target)
    name, colon, port = question.target.partition(":")
    if not colon:
        raise UsageError(f"to: {name!r} needs a port, as in {name}:80")
    full_name = _with_namespace(name, question.namespace)
    namespace, _, kind_and_name = full_name.partition("/")
    if _has_namespace(name) and kind_and_name.startswith("service/"):
        return [f"{kind_and_name.removeprefix('service/')}.{namespace}:{port}"]
    # ``trace`` knows neither a workload with a namespace, nor the stand-in of a CronJob.
    if _has_namespace(name) or kind_and_name.startswith("cronjob/"):
        ends = [end for end in lab.ends if end.name == full_name][:MAX_CLIENTS]
        if ends:
            return [f"{format_ip(end.locations[0].address)}:{port}" for end in ends]
    return [question.target]


def _create_outside_host(lab: Lab, target: str) -> None:
    """Give the address of a target to the outside, if it is an address outside the cluster."""
    authority = split_url(target)[1]
    address = address_or_none(authority.partition(":")[0])
    if address is not None and ip_version(address) == 4 and not lab.own_ranges.has(address):
        lab.add_outside(address)


def _exposed_at(lab: Lab, question: Question) -> list[str]:
    """Return where a Service that is the target is exposed: its own addresses, or the nodes."""
    host, _, wanted_port = question.target.partition(":")
    service = _service_named(lab, host, question.namespace)
    if not service:
        return []
    for port in ports_of(service):
        is_service_port = wanted_port == str(port["port"])
        is_node_port = wanted_port == str(port.get("nodePort"))
        if protocol_of(port) != question.protocol or not (is_service_port or is_node_port):
            continue
        if is_service_port and (addresses := external_addresses(service)):
            return [f"{address}:{wanted_port}" for address in addresses]
        if not port.get("nodePort"):
            return []
        nodes = list(lab.nodes.values())[:MAX_CLIENTS]
        return [f"{address}:{port['nodePort']}" for address in nodes]
    return []


def _service_named(lab: Lab, host: str, namespace: str) -> Object | None:
    """Return the Service for ``api``, ``api.shop``, ``service/api`` or ``shop/service/api``."""
    *before_slash, dotted = host.replace("service/", "").split("/")
    name, *after_dot = dotted.split(".")
    if before_slash:
        namespace = before_slash[0]
    elif after_dot:
        namespace = after_dot[0]
    return lab.evidence.get("Service", name, namespace)
