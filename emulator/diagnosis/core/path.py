"""The short path: the way of a probe in about seven stages, and the texts of rules and routes."""

from __future__ import annotations

import itertools
import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final, TypedDict

from podwire.emulator.base.text.phrases import abridged
from podwire.emulator.cluster.client.trace_text import step_detail
from podwire.emulator.diagnosis.core.families import ANSWERS, DEFAULT_ROUTES, version_of
from podwire.emulator.diagnosis.core.journey import (
    ROOT,
    destination_of,
    journey_of,
    place_of,
    relays_of,
    source_of,
)
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.diagnosis.core.attempt import Attempt, Exchange, Lookup
    from podwire.emulator.diagnosis.core.journey import Journey
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.net.steps import ChosenRoute, Header, Hop, MatchedRule

TUNNELS: Final = {"vxlan": "VXLAN", "ipip": "IP in IP", "sleeve": "sleeve"}
_PACKETS: Final = {"S": "SYN", "S.": "SYN-ACK", "R": "RST", "R.": "RST"}
# The stage at which a packet is dropped, by reason; the default is "route".
_DROP_STAGES: Final = {
    **dict.fromkeys(("netfilter_drop", "netfilter_reject"), "filter"),
    **dict.fromkeys(("conntrack_full", "nat_exhausted"), "filter"),
    **dict.fromkeys(("no_socket", "socket_buffer_full", "unknown_protocol"), "delivery"),
    **dict.fromkeys(("link_broken", "qdisc_drop", "neigh_failed", "device_down"), "wire"),
    **dict.fromkeys(("underlay_unknown_peer", "not_for_us", "fdb_miss", "too_big"), "wire"),
    **dict.fromkeys(("bad_vni", "bad_checksum"), "tunnel"),
}
# The stages that show a route.
_ROUTED: Final = ("route", "router", "wire", "delivery")
# kube-proxy names a Service in the comment of a rule, or in the name of an nftables chain.
_SERVICE: Final = re.compile(r"(?:^|^endpoint-\w+-)([a-z0-9-]+/[a-z0-9-]+)(?:[:/]|$)")
_COMMENT: Final = re.compile(r'(?:-m comment --)?comment (?:"(?:[^"\\]|\\.)*"|\S+) ?')
# Shorter times on the wire are the emulator's own.
_NOTABLE_DELAY_S: Final = 0.02


class Stage(TypedDict):
    """One stage of a probe's way."""

    # lookup, send, service, route, policy, filter, masquerade, tunnel, wire, router, delivery,
    # reply, error (an ICMP error), full-size, request, proxy, listener, rule or backend.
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
    before: Header | None
    after: Header | None
    # The tunnel's header, while the packet is in one.
    outer: Header | None
    # Whether the attempt failed here.
    dropped: bool
    # The time on the wire, if it is long enough to be shown; otherwise 0.
    delay_s: float
    steps: list[Step]


def short_path(attempt: Attempt, pods: Mapping[str, str]) -> list[Stage]:
    """Return the stages of the first exchange that failed, otherwise of the first one.

    ``pods`` has the names of pods by their network namespaces.
    """
    probes = [each for each in attempt.exchanges if each.purpose != "lookup"]
    queries, stages = attempt.made_for("lookup"), []
    if attempt.lookup is not None:
        stages.append(_lookup(attempt, attempt.lookup, queries))
        lost = [each for each in queries if each.failed]
        if attempt.lookup.error and lost:
            return stages + _Builder(lost[0], pods, attempt).stages()
    if not probes:
        return stages
    shown = next((each for each in probes if each.failed), probes[0])
    if leg := attempt.backend:
        proxy = _at_client(leg, "proxy", f"passes it to Service {leg.destination.name}", (), False)
        stages += _Builder(probes[0], pods, attempt).stages()
        return [*stages, *_at_gateway(attempt), proxy, *short_path(leg, pods)]
    is_lost = shown.purpose == "connect" or journey_of(shown).end is not None
    stages += _Builder(shown if is_lost else probes[0], pods, attempt).stages()
    stages += _at_gateway(attempt)
    if is_lost or (attempt.decision and attempt.decision.reason):
        return stages
    return [*stages, _at_client(attempt, shown.purpose, shown.text, shown.steps, shown.failed)]


def _at_gateway(attempt: Attempt) -> list[Stage]:
    if attempt.decision is None or attempt.proxy is None:
        return []
    at = replace(attempt, client=attempt.proxy)
    stages = [_at_client(at, *each, (), False) for each in attempt.decision.stages]
    stages[-1]["dropped"] = attempt.decision.reason is not None
    return stages


def _lookup(attempt: Attempt, lookup: Lookup, queries: Sequence[Exchange]) -> Stage:
    asked = {"hosts": "/etc/hosts", "api": "the API server"}.get(lookup.source)
    asked = asked or f"DNS server {', '.join(lookup.servers)}"
    asked += f", {lookup.replica}, {lookup.by}" if lookup.replica else ""
    if lookup.error:
        asked = f"{lookup.question}, {asked}" if lookup.replica else asked
        summary = f"{lookup.name} does not resolve: {lookup.error} ({asked})"
    else:
        found = abridged(lookup.addresses, 3)
        slow = f", {duration(lookup.duration_s)}" if lookup.duration_s >= _NOTABLE_DELAY_S else ""
        names = dict.fromkeys((lookup.name, lookup.question or lookup.name, *lookup.aliases[-1:]))
        summary = f"{' → '.join(names)} is {found} ({asked}{slow})"
    steps = [step for each in queries for step in each.steps]
    return _at_client(attempt, "lookup", summary, steps, bool(lookup.error))


def _at_client(
    attempt: Attempt, kind: str, summary: str, steps: Sequence[Step], failed: bool
) -> Stage:
    return {
        "kind": kind,
        "summary": summary,
        "direction": "request",
        "node": attempt.client.node,
        "pod": attempt.client.pod,
        "machines": [attempt.client.node],
        "rule": None,
        "route": None,
        "in_device": "",
        "next_hops": [],
        "before": None,
        "after": None,
        "outer": None,
        "dropped": failed,
        "delay_s": 0.0,
        "steps": [*steps],
    }


class _Builder:
    """Divides a journey into stages; each ends with the step that gives it its name."""

    def __init__(self, exchange: Exchange, pods: Mapping[str, str], attempt: Attempt) -> None:
        self._journey: Journey = journey_of(exchange)
        self._pods, self._routers, self._nics = pods, attempt.routers, attempt.nics
        self._stages: list[Stage] = []
        self._pending: list[Step] = []

    def stages(self) -> list[Stage]:
        """Return the stages of the request, of its reply and of an ICMP error."""
        end, request = self._journey.end, self._journey.going("request")
        for index, step in enumerate(request):
            self._pending.append(step)
            for kind, summary in self._milestones(request, index):
                self._add(kind, summary, step)
                if kind == "wire":
                    self._stages[-1]["delay_s"] = _delay_s(request[index - 1], step)
            if step is end:
                self._add(*self._loss(step), step, dropped=True)
        if self._stages:
            self._stages[-1]["steps"] += self._pending
        self._pending = []
        # The last stage has all steps of the reply.
        for step in filter(self._is_forwarding, self._journey.going("reply")):
            self._add("router", f"reply: {_forwarding(step)}", step)
        self._pending = self._journey.going("reply")
        if self._pending:
            self._add_reply(self._pending[0], self._pending[-1])
        self._pending = [*self._journey.errors]
        if self._pending:
            self._add_error(self._pending[0], self._pending[-1])
        return self._stages

    def _is_forwarding(self, step: Step) -> bool:
        """Whether a step is a router's choice of the next hop for another machine's packet."""
        route = step["route"]
        is_onward = route is not None and route["type"] == "unicast"
        return is_onward and step["node"] in self._routers and bool(step["in_device"])

    def _milestones(self, steps: Sequence[Step], index: int) -> Iterator[tuple[str, str]]:
        """Yield the kind and summary of the stage that a step of the request completes."""
        step, event = steps[index], steps[index]["event"]
        header, outer = step["header"], step["outer"]
        if not index:
            yield "send", f"{_packet(header)} {source_of(header)} → {destination_of(header)}"
            return
        previous = steps[index - 1]
        if step["node"] != previous["node"] or self._is_back(previous, step):
            yield "wire", self._wire(previous, step)
        elif self._is_forwarding(step):
            yield "router", _forwarding(step)
        elif outer is not None and previous["outer"] is None:
            name = TUNNELS[outer["tunnel"]] + (f" (VNI {outer['vni']})" if outer["vni"] else "")
            device = step["device"] or previous["device"]
            yield "tunnel", f"{device} wraps it in {name} to {destination_of(outer)}"
        elif outer is not None:
            if step["route"] and step.get("next_hops"):
                yield "route", _choice(step)
        elif event == "dnat":
            yield "service", self._rewrite(previous, step, steps[index:])
        elif event == "snat":
            yield "masquerade", f"source {previous['header']['src']} becomes {header['src']}"
        elif event == "route" and step["route"] and _is_onward(steps[index:]):
            yield "route", "  # ".join(filter(None, (_choice(step), step["note"])))
        elif event == "rule" and _policy_of(step) and _is_admitted(steps[index + 1 :]):
            yield "policy", f"policy {_policy_of(step)} admits it"
        elif event == "deliver" and not any(s["event"] == "drop" for s in steps[index:][:2]):
            yield "delivery", self._delivery(step)

    def _is_back(self, previous: Step, step: Step) -> bool:
        """Whether the packet left the machine by its NIC and came back."""
        is_nic = previous["device"] == step["device"] and step["device"] in self._nics
        is_root = previous["netns"] == step["netns"] == ROOT
        return (previous["event"], step["event"]) == ("transmit", "receive") and is_nic and is_root

    def _wire(self, sent: Step, arrived: Step) -> str:
        header = arrived["outer"] or arrived["header"]
        seconds = _delay_s(sent, arrived)
        delay = f", {duration(seconds)}" if seconds else ""
        return f"{sent['node']} → {arrived['node']} as {header['src']} → {header['dst']}{delay}"

    def _rewrite(self, previous: Step, step: Step, later: Sequence[Step]) -> str:
        rule, header = previous["rule"], step["header"]
        found = rule and service_of(rule)
        who = f"Service {found.removeprefix('default/')}" if found else "destination NAT"
        arrivals = (each for each in later if each["event"] == "deliver" and not each["outer"])
        pod = next(map(self._pod, arrivals), "")
        change = f"{destination_of(previous['header'])} becomes {destination_of(header)}"
        return f"{who}: {change}" + (f" (pod {pod})" if pod else "")

    def _delivery(self, step: Step) -> str:
        way = [
            each["device"]
            for each in self._pending
            if each["netns"] == ROOT and each["event"] in ("decap", "transmit")
        ]
        through = f" through {' → '.join(dict.fromkeys(way))}" if way else ""
        return f"arrives at {destination_of(step['header'])}{through}"

    def _loss(self, step: Step) -> tuple[str, str]:
        """Return the kind and summary of the stage at which a packet is lost."""
        if step["event"] != "drop":
            if step["event"] == "neigh" and not step["mac"]:
                answer = ANSWERS[version_of(step["next_hop"])]
                return "wire", f"no {answer} from {step['next_hop']} on {step['device']}"
            hops = [s["next_hop"] for s in self._journey.steps if s["event"] == "neigh"]
            if step["event"] == "transmit":
                target = f" for {hops[-1]}" if hops and step["device"] in self._nics else ""
                return "wire", f"leaves by {step['device']}{target} and is not seen again"
            return "wire", f"last seen: {step['detail']}"
        kind, rule = _DROP_STAGES.get(step["reason"], "route"), step["rule"]
        verb = "rejected" if step["reason"] == "netfilter_reject" else "dropped"
        if rule is not None:
            if policy := _policy_of(step):
                return "policy", f"{verb} by policy {policy}"
            if rule["policies"]:
                return "policy", f"{verb}: no rule of {', '.join(rule['policies'])} admits it"
            return kind, f"{verb} by {rule_text(rule)}"
        if step["reason"] == "no_socket":
            header = step["header"]
            return kind, f"no {header['protocol'].upper()} socket at {destination_of(header)}"
        return kind, f"{verb}: " + step_detail(step).removeprefix(f"{step['reason']}: ")

    def _add_reply(self, first: Step, last: Step) -> None:
        end = self._journey.end
        packet = _packet(first["header"])
        machines = " → ".join(_machines(self._pending))
        if end is not None and end["direction"] == "reply":
            relays = relays_of(self._pending, self._routers)
            through = f" through {' → '.join(relays)}" if relays else ""
            summary = f"{packet} from {first['node']}{through}: {self._loss(end)[1]}"
            self._add("reply", summary, end, dropped=True)
        else:
            way = f" ({machines})" if "→" in machines else ""
            summary = f"{packet} returns from {source_of(last['header'])}{way}"
            self._add("reply", summary, last)

    def _add_error(self, first: Step, last: Step) -> None:
        lost = last["event"] == "drop"
        fate = self._loss(last)[1] if lost else f"returns to {last['header']['dst']}"
        self._add("error", f"ICMP {first['header']['flags']} {fate}", last if lost else first)

    def _add(self, kind: str, summary: str, step: Step, *, dropped: bool = False) -> None:
        steps, self._pending = self._pending, []
        own = steps or [step]
        rules = [each["rule"] for each in own if each["rule"]]
        routes = [each["route"] for each in own if each["route"] and each["netns"] == ROOT]
        has_rule = kind in ("service", "masquerade", "policy")
        self._stages.append(
            {
                "kind": kind,
                "summary": summary,
                "direction": step["direction"],
                "node": step["node"],
                "pod": self._pod(step),
                "machines": _machines(own),
                "rule": step["rule"] or (rules[-1] if rules and has_rule else None),
                "route": routes[-1] if routes and kind in _ROUTED else None,
                "in_device": step.get("in_device", "") if step["route"] else "",
                "next_hops": step.get("next_hops", []),
                "before": own[0]["header"],
                "after": step["header"],
                "outer": step["outer"],
                "dropped": dropped,
                "delay_s": 0.0,
                "steps": steps,
            }
        )

    def _pod(self, step: Step) -> str:
        return "" if step["netns"] == ROOT else self._pods.get(step["netns"], step["netns"][:16])


def _forwarding(step: Step) -> str:
    return f"in {step['in_device']}, {_choice(step)}"


def _choice(step: Step) -> str:
    """Return a step's route, and the next hops that the flow's hash did not choose."""
    route = step["route"]
    assert route is not None
    chosen = route["via"], route["device"]
    others = [
        f"{hop['via']} dev {hop['device']}".strip()
        for hop in step.get("next_hops", ())
        if (hop["via"], hop["device"]) != chosen
    ]
    return route_text(route) + (f" (by hash; also {', '.join(others)})" if others else "")


def _delay_s(sent: Step, arrived: Step) -> float:
    seconds = arrived["at"] - sent["at"]
    return seconds if seconds >= _NOTABLE_DELAY_S else 0.0


def _is_onward(steps: Sequence[Step]) -> bool:
    """Whether the route of the first step is a machine's, and not the last hop to a socket."""
    first = steps[0]
    if first["netns"] != ROOT or first["route"] is None or first["route"]["type"] != "unicast":
        return False
    after = next((step for step in steps if place_of(step) != place_of(first)), None)
    return after is None or after["node"] != first["node"]


def _is_admitted(later: Sequence[Step]) -> bool:
    """Whether the rule before these steps is a policy's last one, and no drop follows it."""
    rules = [*itertools.takewhile(lambda step: step["event"] in ("rule", "drop"), later)]
    is_last = not any(map(_policy_of, rules[:2]))
    return is_last and not any(step["event"] == "drop" for step in rules)


def _policy_of(step: Step) -> str:
    """Return the network policy to which the rule of a step belongs, or ""."""
    return step["rule"]["policy"] if step["rule"] else ""


def _machines(steps: Sequence[Step]) -> list[str]:
    return [name for name, _ in itertools.groupby(step["node"] for step in steps)]


def _packet(header: Header) -> str:
    protocol = header["protocol"].upper()
    if protocol == "ICMP":
        return f"ICMP {header['flags']}"
    name = _PACKETS.get(header["flags"]) or f"({header['length']} bytes)"
    return f"{protocol} {name}"


def service_of(rule: MatchedRule) -> str:
    """Return the Service to which a rule of kube-proxy belongs, as NAMESPACE/NAME, or ""."""
    if rule["owner"] != RuleOwner.KUBE_PROXY:
        return ""
    found = _SERVICE.search(rule["comment"]) or _SERVICE.search(rule["chain"])
    return found[1] if found else ""


def route_text(route: ChosenRoute) -> str:
    """Return a route as ``ip route`` prints it."""
    prefix = route["dst"]
    short = prefix.removesuffix("/128" if ":" in prefix else "/32")
    words = (
        "" if route["type"] == "unicast" else route["type"],
        "default" if prefix in DEFAULT_ROUTES.values() else short,
        route["via"] and f"via {route['via']}",
        route["device"] and f"dev {route['device']}",
        "" if route["table"] in ("main", "local") else f"table {route['table']}",
    )
    return " ".join(filter(None, words))


def rule_text(rule: MatchedRule) -> str:
    """Return the place of a rule and its text without comments."""
    place = f"{rule['table']} {rule['chain']}"
    if not rule["number"]:
        return f"the policy DROP of {place}"
    text = re.sub(r"-m (?:tcp|udp|icmp) ", "", _COMMENT.sub("", rule["text"]))
    # iptables prints the probability 0.3 as 0.29999999981.
    text = re.sub(r"(?<=--probability )[\d.]+", lambda found: f"{float(found[0]):.4g}", text)
    return f"{place} rule {rule['number']}: {text.strip()}"


def duration(seconds: float) -> str:
    """Return a time in the unit that suits it."""
    if seconds >= 1:
        return f"{seconds:.1f} s"
    return f"{seconds * 1000:.{0 if seconds >= 0.01 else 1}f} ms"
