"""Groups the steps of one exchange into the few stages that ``podwire trace`` prints.

Most steps are routine.  A step that matters to a reader is a *milestone*.  It ends a stage, which
gets its kind and summary from the milestone, and contains all steps since the previous one::

    steps                                   stage
    sent                                    send      TCP SYN 10.1.0.2:4000 → 10.3.0.5:80
    transmit, receive, rule, rule, dnat     service   Service web: 10.3.0.5:80 becomes 10.1.1.2:80
    route                                   route     10.1.1.0/24 via 172.17.4.202 dev eth0
    neigh, transmit, receive                wire      node-0 → node-1 as 10.1.0.2 → 10.1.1.2
    route, transmit, receive, deliver       delivery  arrives at 10.1.1.2:80 through cni0

The reply is a single stage, after one for each router that forwards it.  So is an ICMP error.
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING, Final, NamedTuple, TypedDict

from podwire.cluster.client.trace_text import step_detail
from podwire.diagnosis.core.model.families import ANSWERS, version_of
from podwire.diagnosis.core.output.repetitions import machines_text
from podwire.diagnosis.core.packets.exchanges import arrival
from podwire.diagnosis.core.packets.journey import (
    ROOT,
    destination_of,
    journey_of,
    outermost_header,
    place_of,
    relays_of,
    source_of,
)
from podwire.diagnosis.core.packets.step_texts import (
    TUNNELS,
    duration,
    route_text,
    rule_text,
    service_of,
)

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.net.steps import ChosenRoute, Header, Hop, MatchedRule

# Shorter times on the wire are the emulator's own.
NOTABLE_DELAY_S: Final = 0.02
# The names of TCP segments by their flags.
_SEGMENTS: Final = {"S": "SYN", "S.": "SYN-ACK", "R": "RST", "R.": "RST"}
# The stage at which a packet is dropped, by reason; the default is "route".
_DROP_STAGES: Final = {
    **dict.fromkeys(("netfilter_drop", "netfilter_reject"), "filter"),
    **dict.fromkeys(("conntrack_full", "nat_exhausted"), "filter"),
    **dict.fromkeys(("no_socket", "socket_buffer_full", "unknown_protocol"), "delivery"),
    **dict.fromkeys(("link_broken", "qdisc_drop", "neigh_failed", "device_down"), "wire"),
    **dict.fromkeys(("underlay_unknown_peer", "not_for_us", "fdb_miss", "too_big"), "wire"),
    "mac_invalid_source": "wire",
    **dict.fromkeys(("bad_vni", "bad_checksum"), "tunnel"),
}
# The stages that show the last route, or the last rule, among their steps.
_STAGES_WITH_ROUTE: Final = ("route", "router", "wire", "delivery")
_STAGES_WITH_RULE: Final = ("service", "masquerade", "policy")
# A namespace without a known pod is shown by this many characters of its name.
_NAMESPACE_CHARACTERS: Final = 16


class Stage(TypedDict):
    """One stage of a probe's path."""

    # lookup, send, service, route, policy, filter, masquerade, tunnel, wire, router, delivery,
    # loop, reply, error (an ICMP error), full-size, request, proxy, listener, rule or backend.
    kind: str
    summary: str
    # "request", "reply" or "error".
    direction: str
    node: str
    # "" outside of pods.
    pod: str
    # The machines that the packet passes during the stage, in order.
    machines: list[str]
    rule: MatchedRule | None
    route: ChosenRoute | None
    # Of a router or a route: the device on which the packet arrived, and all next hops if there are
    # several.  ``route`` has the one that the flow's hash chose.
    in_device: str
    next_hops: list[Hop]
    # The header at the first step and at the milestone; None if the stage shows no packet.
    before: Header | None
    after: Header | None
    # The tunnel's header, while the packet is in one.
    outer: Header | None
    # Whether the attempt failed here.
    dropped: bool
    # The time on the wire, if it is long enough to be shown; otherwise 0.
    delay_s: float
    steps: list[Step]


class _Milestone(NamedTuple):
    """The kind and the summary of a stage."""

    kind: str
    summary: str


def stages_of(exchange: Exchange, attempt: Attempt, pods: Mapping[str, str]) -> list[Stage]:
    """Return the stages of an exchange's request, of its reply and of an ICMP error.

    ``pods`` has the names of pods by their network namespaces.
    """
    builder = _Builder(exchange, attempt, pods)
    return builder.request_stages() + builder.reply_stages() + builder.error_stages()


class _Builder:
    """Builds the stages of one exchange."""

    def __init__(self, exchange: Exchange, attempt: Attempt, pods: Mapping[str, str]) -> None:
        self._journey = journey_of(exchange)
        self._pods = pods
        self._routers = attempt.routers
        self._nics = attempt.nics

    def request_stages(self) -> list[Stage]:
        """Return a stage for each milestone of the request, and one for its loss."""
        request = self._journey.going("request")
        stages: list[Stage] = []
        pending: list[Step] = []
        for index, step in enumerate(request):
            pending.append(step)
            if milestone := self._milestone(request, index, pending):
                stage = self._stage(milestone, step, pending)
                if milestone.kind == "wire":
                    stage["delay_s"] = _delay_s(request[index - 1], step)
                stages.append(stage)
                pending = []
            if step is self._journey.end:
                stages.append(self._stage(self._loss(step), step, pending, dropped=True))
                pending = []
        if pending:
            stages[-1]["steps"] += pending
        return stages

    def reply_stages(self) -> list[Stage]:
        """Return a stage for each router that forwards the reply, and one with all its steps."""
        reply = self._journey.going("reply")
        if not reply:
            return []
        stages = []
        for step in filter(self._is_forwarding, reply):
            forwarding = _Milestone("router", f"reply: {_forwarding_text(step)}")
            stages.append(self._stage(forwarding, step, steps=[]))
        end = self._journey.end
        if end is not None and end["direction"] == "reply":
            return [*stages, self._lost_reply(reply, end)]
        return [*stages, self._delivered_reply(reply)]

    def _lost_reply(self, reply: list[Step], end: Step) -> Stage:
        summary = f"{_packet_name(reply[0]['header'])} from {reply[0]['node']}"
        if relays := relays_of(reply, self._routers):
            summary += f" through {machines_text(relays)}"
        summary += f": {self._loss(end).summary}"
        return self._stage(_Milestone("reply", summary), end, reply, dropped=True)

    def _delivered_reply(self, reply: list[Step]) -> Stage:
        first, last = reply[0], reply[-1]
        summary = f"{_packet_name(first['header'])} returns from {source_of(last['header'])}"
        machines = _machines(reply)
        if len(machines) > 1:
            summary += f" ({machines_text(machines)})"
        return self._stage(_Milestone("reply", summary), last, reply)

    def error_stages(self) -> list[Stage]:
        """Return the stage of the ICMP error that the probe caused, if there is one."""
        errors = list(self._journey.errors)
        if not errors:
            return []
        first, last = errors[0], errors[-1]
        if last["event"] == "drop":
            shown, fate = last, self._loss(last).summary
        else:
            shown, fate = first, f"returns to {last['header']['dst']}"
        summary = f"ICMP {first['header']['flags']} {fate}"
        return [self._stage(_Milestone("error", summary), shown, errors)]

    def _milestone(
        self, request: Sequence[Step], index: int, pending: Sequence[Step]
    ) -> _Milestone | None:
        """Return the milestone that a step of the request is, or None if it is routine.

        ``pending`` are the steps since the previous milestone.
        """
        step = request[index]
        header, outer = step["header"], step["outer"]
        if index == 0:
            ends = f"{source_of(header)} → {destination_of(header)}"
            return _Milestone("send", f"{_packet_name(header)} {ends}")
        previous = request[index - 1]
        if step["node"] != previous["node"] or self._has_come_back(previous, step):
            return _Milestone("wire", _wire_text(previous, step))
        if self._is_forwarding(step):
            return _Milestone("router", _forwarding_text(step))
        if outer is None:
            return self._untunnelled_milestone(previous, step, request[index + 1 :], pending)
        if previous["outer"] is None:
            return _Milestone("tunnel", _tunnel_text(step["device"] or previous["device"], outer))
        # The route of a tunnel's packet is of interest only if it is one of several.
        if step["route"] and step["next_hops"]:
            return _Milestone("route", _choice_text(step))
        return None

    def _untunnelled_milestone(
        self, previous: Step, step: Step, later: Sequence[Step], pending: Sequence[Step]
    ) -> _Milestone | None:
        """Return the milestone that a step outside of tunnels is, or None."""
        event = step["event"]
        if event == "dnat":
            return _Milestone("service", self._translation_text(previous, step, later))
        if event == "snat":
            return _masquerade(previous["header"], step["header"])
        if event == "route" and _leads_off_machine(step, later):
            summary = _choice_text(step)
            if step["note"]:
                summary += f"  # {step['note']}"
            return _Milestone("route", summary)
        if event == "rule" and _policy_of(step) and _is_admitted(later):
            return _Milestone("policy", f"policy {_policy_of(step)} admits it")
        # A packet for a closed port is first delivered to the transport layer, and then dropped.
        is_dropped_next = bool(later) and later[0]["event"] == "drop"
        if event == "deliver" and not is_dropped_next:
            return _Milestone("delivery", _delivery_text(step, pending))
        return None

    def _is_forwarding(self, step: Step) -> bool:
        """Return whether a step is a router's choice of a next hop for a packet that it got."""
        return (
            _has_unicast_route(step) and step["node"] in self._routers and bool(step["in_device"])
        )

    def _has_come_back(self, previous: Step, step: Step) -> bool:
        """Return whether the packet left the machine by its NIC, and came back by it."""
        is_round_trip = previous["event"] == "transmit" and step["event"] == "receive"
        is_same_nic = previous["device"] == step["device"] and step["device"] in self._nics
        is_root = previous["netns"] == step["netns"] == ROOT
        return is_round_trip and is_same_nic and is_root

    def _translation_text(self, previous: Step, step: Step, later: Sequence[Step]) -> str:
        """Describe a destination NAT, with its Service and the pod that gets the packet."""
        translator = "destination NAT"
        if previous["rule"] and (service := service_of(previous["rule"])):
            translator = f"Service {service.removeprefix('default/')}"
        before, after = destination_of(previous["header"]), destination_of(step["header"])
        text = f"{translator}: {before} becomes {after}"
        delivery = arrival(later)
        if delivery and (pod := self._pod_of(delivery)):
            text += f" (pod {pod})"
        return text

    def _loss(self, step: Step) -> _Milestone:
        """Return the kind and summary of the stage at which a packet is lost."""
        if step["event"] == "drop":
            return _drop(step)
        return _Milestone("wire", self._disappearance_text(step))

    def _disappearance_text(self, step: Step) -> str:
        """Describe the last step of a packet that no machine has reported as dropped."""
        if step["event"] == "neigh" and not step["mac"]:
            response = ANSWERS[version_of(step["next_hop"])]
            return f"no {response} from {step['next_hop']} on {step['device']}"
        if step["floods"]:
            return f"{step['device']} floods it, but no port has the address {step['mac']}"
        if step["event"] != "transmit":
            return f"last seen: {step['detail']}"
        text = f"leaves by {step['device']}"
        hops = [other["next_hop"] for other in self._journey.steps if other["event"] == "neigh"]
        if hops and step["device"] in self._nics:
            text += f" for {hops[-1]}"
        return f"{text} and is not seen again"

    def _stage(
        self, milestone: _Milestone, step: Step, steps: list[Step], *, dropped: bool = False
    ) -> Stage:
        """Return the stage that ``step`` names, and that contains ``steps``.

        ``steps`` is empty if another stage already contains the step.
        """
        described = steps or [step]
        rule = step["rule"]
        if rule is None and milestone.kind in _STAGES_WITH_RULE:
            rule = _last_rule(described)
        route = None
        if milestone.kind in _STAGES_WITH_ROUTE:
            route = _last_route_of_machine(described)
        return {
            "kind": milestone.kind,
            "summary": milestone.summary,
            "direction": step["direction"],
            "node": step["node"],
            "pod": self._pod_of(step),
            "machines": _machines(described),
            "rule": rule,
            "route": route,
            "in_device": step["in_device"] if step["route"] else "",
            "next_hops": step["next_hops"],
            "before": described[0]["header"],
            "after": step["header"],
            "outer": step["outer"],
            "dropped": dropped,
            "delay_s": 0.0,
            "steps": steps,
        }

    def _pod_of(self, step: Step) -> str:
        """Return the name of the pod in which a step happened, or "" for a machine."""
        namespace = step["netns"]
        if namespace == ROOT:
            return ""
        return self._pods.get(namespace, namespace[:_NAMESPACE_CHARACTERS])


def _masquerade(before: Header, after: Header) -> _Milestone | None:
    """Describe a source NAT; None if it keeps the address, and so at most chooses another port."""
    if before["src"] == after["src"]:
        return None
    return _Milestone("masquerade", f"source {before['src']} becomes {after['src']}")


def _drop(step: Step) -> _Milestone:
    """Return the kind and summary of the stage that ends with a drop."""
    reason, rule = step["reason"], step["rule"]
    kind = _DROP_STAGES.get(reason, "route")
    verb = "rejected" if reason == "netfilter_reject" else "dropped"
    if rule is not None:
        if rule["policy"]:
            return _Milestone("policy", f"{verb} by policy {rule['policy']}")
        if rule["policies"]:
            policies = ", ".join(rule["policies"])
            return _Milestone("policy", f"{verb}: no rule of {policies} admits it")
        return _Milestone(kind, f"{verb} by {rule_text(rule)}")
    if reason == "no_socket":
        protocol = step["header"]["protocol"].upper()
        return _Milestone(kind, f"no {protocol} socket at {destination_of(step['header'])}")
    if reason == "ttl_expired":
        field = "TTL" if version_of(outermost_header(step)["dst"]) == 4 else "hop limit"
        return _Milestone(kind, f"{verb}: its {field} has run out")
    detail = step_detail(step).removeprefix(f"{reason}: ")
    return _Milestone(kind, f"{verb}: {detail}")


def _wire_text(sent: Step, arrived: Step) -> str:
    """Describe the hop between two machines, with the addresses that are on the wire."""
    header = outermost_header(arrived)
    text = f"{sent['node']} → {arrived['node']} as {header['src']} → {header['dst']}"
    if seconds := _delay_s(sent, arrived):
        text += f", {duration(seconds)}"
    return text


def _tunnel_text(device: str, outer: Header) -> str:
    tunnel = TUNNELS[outer["tunnel"]]
    if outer["vni"]:
        tunnel += f" (VNI {outer['vni']})"
    return f"{device} wraps it in {tunnel} to {destination_of(outer)}"


def _delivery_text(delivery: Step, steps: Sequence[Step]) -> str:
    """Describe a delivery, with the machine's devices that the packet passed in these steps."""
    devices = []
    for step in steps:
        is_passed = step["netns"] == ROOT and step["event"] in ("decap", "transmit")
        if is_passed and step["device"] not in devices:
            devices.append(step["device"])
    text = f"arrives at {destination_of(delivery['header'])}"
    if devices:
        text += f" through {' → '.join(devices)}"
    return text


def _forwarding_text(step: Step) -> str:
    return f"in {step['in_device']}, {_choice_text(step)}"


def _choice_text(step: Step) -> str:
    """Return a step's route, and the next hops that the flow's hash did not choose."""
    route = step["route"]
    assert route is not None
    others = []
    for hop in step["next_hops"]:
        if (hop["via"], hop["device"]) == (route["via"], route["device"]):
            continue
        others.append(f"{hop['via']} dev {hop['device']}".strip())
    if not others:
        return route_text(route)
    return f"{route_text(route)} (by hash; also {', '.join(others)})"


def _packet_name(header: Header) -> str:
    """Return a name such as "TCP SYN", "ICMP echo request" or "UDP (60 bytes)"."""
    protocol = header["protocol"].upper()
    if protocol == "ICMP":
        return f"ICMP {header['flags']}"
    if header["flags"] in _SEGMENTS:
        return f"{protocol} {_SEGMENTS[header['flags']]}"
    return f"{protocol} ({header['length']} bytes)"


def _delay_s(sent: Step, arrived: Step) -> float:
    """Return the time between two steps if it is long enough to be shown, otherwise 0."""
    seconds = arrived["at"] - sent["at"]
    return seconds if seconds >= NOTABLE_DELAY_S else 0.0


def _has_unicast_route(step: Step) -> bool:
    return step["route"] is not None and step["route"]["type"] == "unicast"


def _leads_off_machine(step: Step, later: Sequence[Step]) -> bool:
    """Return whether a step has a machine's route that does not lead to itself or to its pods."""
    if step["netns"] != ROOT or not _has_unicast_route(step):
        return False
    for following in later:
        if place_of(following) != place_of(step):
            return following["node"] != step["node"]
    return True


def _is_admitted(later: Sequence[Step]) -> bool:
    """Return whether the rule before these steps is a policy's last one, and no drop follows it."""
    filtering = list(itertools.takewhile(lambda step: step["event"] in ("rule", "drop"), later))
    # One rule that belongs to no policy, such as a jump, can lie between two that do.
    if any(map(_policy_of, filtering[:2])):
        return False
    return not any(step["event"] == "drop" for step in filtering)


def _policy_of(step: Step) -> str:
    """Return the network policy to which the rule of a step belongs, or ""."""
    if step["rule"] is None:
        return ""
    return step["rule"]["policy"]


def _last_rule(steps: Sequence[Step]) -> MatchedRule | None:
    for step in reversed(steps):
        if step["rule"]:
            return step["rule"]
    return None


def _last_route_of_machine(steps: Sequence[Step]) -> ChosenRoute | None:
    """Return the last route that was chosen outside of pods, or None."""
    for step in reversed(steps):
        if step["route"] and step["netns"] == ROOT:
            return step["route"]
    return None


def _machines(steps: Sequence[Step]) -> list[str]:
    """Return the machines that the steps pass, in order."""
    return [name for name, _ in itertools.groupby(steps, lambda step: step["node"])]
