"""Describes dropped packets by the pods, Services and policies of their time (pure)."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.agents.networkpolicy.core.flows import End, Flow
from podwire.diagnosis.core.policies.drops import why_denied
from podwire.diagnosis.core.policies.evaluation import is_allowed
from podwire.diagnosis.core.views.objects import external_addresses, label
from podwire.emulator.kube.apimachinery.labels import service_selects
from podwire.emulator.kube.apimachinery.objects import dig, namespace_of
from podwire.emulator.kube.client.meta import (
    created_at,
    is_deleting,
    key_of,
    parse_time,
    pod_ips,
)
from podwire.emulator.net.addr import bracketed, format_ip
from podwire.testing.report.timeline import STARTUP_S

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from podwire.agents.networkpolicy.core.flows import Direction
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.emulator.host.control.node_state import DroppedFlow
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.testing.messages.timescale import Timescale
    from podwire.testing.report.observation import Observation

MAX_LINES: Final = 12
# The fields of a flow that change with further drops.
_GROWING: Final = ("packets", "last", "outages")
_DIRECTIONS: Final[tuple[Direction, ...]] = ("ingress", "egress")


def versions(observations: Sequence[Observation], kind: str) -> Iterator[Object]:
    """Yield every known version of the objects of a kind, including deleted ones."""
    for seen in observations:
        yield from (each.object for each in seen.changes.get(kind, ()))
        yield from seen.evidence.all(kind)


def name_finder(observations: Sequence[Observation]) -> Callable[[str, float], str]:
    """Return a function that names the owner of an address at a time; "" for the cluster's own."""
    past = _Past(observations)

    def name_of(ip: str, at: float) -> str:
        name = past.end(ip, 0, at).name
        is_system = name.removeprefix("service/").startswith("kube-system/")
        return "" if is_system or name == "service/kubernetes" else name

    return name_of


def dropped(observations: Sequence[Observation], scale: Timescale) -> list[str]:
    """Return one line for each conversation and cause; those between pods come first."""
    # A later observation has the same flows with higher counts, unless their node has restarted.
    flows = {
        (node, *(value for name, value in flow.items() if name not in _GROWING)): flow
        for seen in observations
        for node, found in seen.drops.items()
        for flow in found
        if flow["last"] >= scale.start
    }
    past = _Past(observations)
    merged: dict[tuple[bool, str, str], list[DroppedFlow]] = {}
    for (node, *_), flow in flows.items():
        source = past.end(flow["source"], 0, flow["last"])
        target = past.end(flow["destination"], flow["port"], flow["last"])
        is_minor = all(each.namespace in ("", "kube-system") for each in (source, target))
        if is_minor and _is_routine(flow, source, target):
            continue
        cause = past.cause(str(node), flow, source, target)
        if flow["reason"] == "no_socket" and source.pod:  # not a probe, which comes from the node
            cause += _termination_note(observations, flow, target)
        merged.setdefault((is_minor, past.path(flow, source, target), cause), []).append(flow)
    lines = []
    for key in sorted(merged, key=lambda key: (key[0], -_packets(merged[key]), key))[:MAX_LINES]:
        began_at = min(each["first"] for each in merged[key])
        first = scale.format(began_at) if began_at >= scale.start else "from before the test"
        last = scale.format(max(each["last"] for each in merged[key]))
        when = first if first == last else f"{first} to {last}"
        lines.append(f"{_packets(merged[key])} × {key[1]} ({when}): {key[2]}")
    if len(merged) > MAX_LINES:
        lines.append(f"({len(merged) - MAX_LINES} more omitted)")
    return lines


def _is_routine(flow: DroppedFlow, *ends: End) -> bool:
    """Whether a system component lost the packets only because it was starting."""
    is_starting = any(each.pod and flow["last"] < created_at(each.pod) + STARTUP_S for each in ends)
    return flow["reason"] == "no_socket" or (is_starting and flow["reason"] != "link_broken")


def _termination_note(observations: Sequence[Observation], flow: DroppedFlow, target: End) -> str:
    """Return a note if the target was terminating when it refused a connection, or else ""."""
    if not target.pod:
        return ""
    # The first one with the drop precedes the cleanup, which may delete the pod in the same second.
    seen = next(
        each for each in observations if any(flow in found for found in each.drops.values())
    )
    uid = target.pod["metadata"]["uid"]
    for pod in versions([seen], "Pod"):
        meta = pod["metadata"]
        if meta["uid"] != uid or not is_deleting(pod):
            continue
        grace_s = meta.get("deletionGracePeriodSeconds") or 0
        if parse_time(meta["deletionTimestamp"]) - grace_s <= flow["last"]:
            has_hook = any(dig(each, "lifecycle", "preStop") for each in pod["spec"]["containers"])
            return f"; the pod was terminating{'' if has_hook else ', and has no preStop hook'}"
    return ""


def _packets(flows: Iterable[DroppedFlow]) -> int:
    return sum(each["packets"] for each in flows)


def _owner(candidates: Iterable[Object], at: float) -> Object | None:
    """Return the last version of the newest object that had been created by a time."""
    return max(
        (each for each in candidates if created_at(each) <= at),
        key=lambda each: (created_at(each), int(each["metadata"]["resourceVersion"])),
        default=None,
    )


class _Past:
    """Finds the pod, Service or machine that had an address at a given time.

    By the time of the report, a pod may be deleted and its address reused.
    """

    def __init__(self, observations: Sequence[Observation]) -> None:
        self._observations = observations
        known = [each.evidence for each in observations]
        self._evidence = next((each for each in reversed(known) if each.objects), known[-1])
        self._machines = {
            ip: owner.node
            for each in known
            for ip, owner in each.owners.items()
            if owner.namespace["name"] == "root"
        }
        for machine in self._evidence.topology.machines:
            addresses = (each for nic in machine.interfaces for each in nic.addresses)
            self._machines |= {format_ip(each.ip): machine.name for each in addresses}
        self._pods: dict[str, list[Object]] = {}
        self._services: dict[str, list[Object]] = {}
        for pod in versions(observations, "Pod"):
            for ip in () if pod["spec"].get("hostNetwork") else pod_ips(pod):
                self._pods.setdefault(ip, []).append(pod)
        for service in versions(observations, "Service"):
            own = service["spec"].get("clusterIPs") or [service["spec"].get("clusterIP", "")]
            for ip in (*own, *external_addresses(service)):
                self._services.setdefault(ip, []).append(service)

    def end(self, ip: str, port: int, at: float) -> End:
        if pod := _owner(self._pods.get(ip, ()), at):
            namespace = self._evidence.get("Namespace", namespace_of(pod))
            return End(label(pod), ip, port, pod, dig(namespace, "metadata", "labels") or {})
        if service := _owner(self._services.get(ip, ()), at):
            return End(f"service/{label(service)}", ip, port)
        return End(self._machines.get(ip, ip), ip, port)

    def path(self, flow: DroppedFlow, source: End, target: End) -> str:
        if not flow["source"]:
            return "packets without IP addresses, such as ARP"
        ends = [_text(source), _text(target)]
        if (flow["dialed"], flow["dialed_port"]) != (target.ip, target.port):
            ends.insert(1, _text(self.end(flow["dialed"], flow["dialed_port"], flow["last"])))
        elif service := self._service_of(target, flow["last"]):
            ends[1] += f" of service/{label(service)}"  # only the client's node sees its address
        return f"{flow['protocol']} {' → '.join(ends)}{', replies' if flow['is_reply'] else ''}"

    def _service_of(self, end: End, at: float) -> Object | None:
        def selects(service: Object) -> bool:
            spec = service["spec"]
            return (
                namespace_of(service) == end.namespace
                and service_selects(spec.get("selector"), end.labels)
                and any(each.get("targetPort") == end.port for each in spec.get("ports") or ())
            )

        return _owner(filter(selects, versions(self._observations, "Service")), at)

    def cause(self, node: str, flow: DroppedFlow, source: End, target: End) -> str:
        detail = flow["detail"].removesuffix(" (podwire heal)")
        if flow["reason"] == "link_broken" and detail:
            return detail
        if flow["reason"] == "no_socket":
            return "nothing listens on the port"
        if flow["reason"] == "netfilter_reject" and re.search(
            "has no endpoints|no-endpoint", detail
        ):
            return "the Service has no ready endpoints"
        network = self._evidence.network
        patterns = networks.find(network).policy_drops if network else {}
        for direction in _DIRECTIONS:
            if direction in patterns and re.search(patterns[direction], detail):
                denied = Flow(direction, flow["protocol"], source, target)
                for evidence in self._policy_states(flow["last"]):
                    if not is_allowed(denied, evidence):
                        return why_denied(denied, evidence).cause
        return f"{flow['reason']} on {node}{f': {detail}' if detail else ''}"

    def _policy_states(self, at: float) -> Iterator[Evidence]:
        """Yield the cluster with each known set of policies, the most recent first."""

        def having(evidence: Evidence, policies: Iterable[Object]) -> Evidence:
            existing = [each for each in policies if created_at(each) <= at]
            return replace(evidence, objects={**evidence.objects, "NetworkPolicy": existing})

        for seen in self._observations:
            if seen.evidence.objects:
                yield having(seen.evidence, seen.evidence.all("NetworkPolicy"))
        policies = {key_of(each): each for each in self._evidence.all("NetworkPolicy")}
        for change in reversed(self._observations[-1].changes.get("NetworkPolicy", ())):
            policies[key_of(change.object)] = change.object
            yield having(self._evidence, policies.values())


def _text(end: End) -> str:
    port = f":{end.port}" if end.port else ""
    return (
        f"{bracketed(end.ip) if port else end.ip}{port}"
        if end.name == end.ip
        else f"{end.name}{port} ({end.ip})"
    )
