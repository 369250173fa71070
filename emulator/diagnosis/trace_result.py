"""The result of ``podwire trace``, as text and as JSON."""

from __future__ import annotations

from dataclasses import asdict, dataclass, field, replace
from itertools import groupby, pairwise
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.text.printable import printable
from podwire.emulator.cluster.client import trace_text
from podwire.emulator.diagnosis.core.evidence import Evidence
from podwire.emulator.diagnosis.core.finding import Depth
from podwire.emulator.diagnosis.core.journey import relays_of, with_port
from podwire.emulator.diagnosis.core.path import duration, route_text, short_path

if TYPE_CHECKING:
    from collections.abc import Container, Iterator, Mapping, Sequence

    from podwire.emulator.diagnosis.core.attempt import Attempt
    from podwire.emulator.diagnosis.core.exchanges import Probed
    from podwire.emulator.diagnosis.core.finding import Finding
    from podwire.emulator.diagnosis.core.path import Stage
    from podwire.emulator.host.control.node_messages import Step

_PROTOCOLS: Final = {"tcp": "TCP", "udp": "UDP", "icmp": "ping"}


@dataclass(frozen=True)
class Traced:
    """An attempt and its diagnosis."""

    attempt: Attempt
    probes: Sequence[Probed] = ()
    # Injected faults that leave no step, and what was not tried.
    notes: Sequence[str] = ()
    finding: Finding | None = None
    # The pod network's comments that a rule is shown without.
    hidden_comments: str = ""
    # The pods by the names of their network namespaces.
    pods: Mapping[str, str] = field(default_factory=dict)
    # After a delivery, it has only the machines that the probes passed.
    evidence: Evidence = field(default_factory=Evidence, repr=False)

    @property
    def delivered(self) -> bool:
        """Whether the client would succeed."""
        lookup, exchanges = self.attempt.lookup, (self.attempt.backend or self.attempt).exchanges
        is_tried = any(each.purpose == "connect" for each in exchanges)
        return is_tried and not (lookup and lookup.error) and not any(e.failed for e in exchanges)

    @property
    def failure_share(self) -> float:
        """The estimated fraction of the client's attempts that fail."""
        return 0.0 if self.delivered else round(self.attempt.share, 3) or 1.0

    @property
    def cause(self) -> str:
        """The root cause of a failure or a degradation, or ""."""
        return self.finding.cause if self.finding else ""

    @property
    def remedy(self) -> str:
        """How to repair the cause, or ""."""
        return self.finding.remedy if self.finding else ""

    @property
    def _shown(self) -> Probed | None:
        """The first probe that failed, otherwise the first one to the target."""
        failed = (each for each in self.probes if each.exchange.failed)
        connects = (each for each in self.probes if each.exchange.purpose == "connect")
        return next(iter((*failed, *connects, *self.probes)), None)

    @property
    def steps(self) -> Sequence[Step]:
        """The steps of that probe, oldest first; for an HTTP request, those of its connection."""
        shown = self._shown
        return (shown.exchange.steps or shown.handshake) if shown else ()

    @property
    def path(self) -> list[Stage]:
        """The stages of the short path."""
        return short_path(self.attempt, self.pods)

    @property
    def relays(self) -> dict[str, list[str]]:
        """The nodes that relay the "request" and the "reply" of ``path``, in order."""
        found: dict[str, list[str]] = {"request": [], "reply": []}
        for stages in _connections(self.path):
            steps = [step for stage in stages for step in stage["steps"]]
            for direction, relays in found.items():
                own = [step for step in steps if step["direction"] == direction]
                relays += relays_of(own, self.attempt.routers)
        return found

    @property
    def outcome(self) -> str:
        """What the client sees."""
        attempt, shown = self.attempt, self._shown
        if attempt.lookup and attempt.lookup.error:
            return f"{attempt.lookup.name} does not resolve: {attempt.lookup.error}"
        if shown is None:
            without = attempt.destination.label if attempt.client.ip else attempt.client.label
            why = "is not served" if attempt.decision else "has no address"
            return f"not sent: {without} {why}"
        last = attempt.exchanges[-1]
        return last.text if self.delivered and last.purpose == "request" else shown.exchange.text

    @property
    def _known_cause(self) -> str:
        is_known = self.finding is not None and self.finding.depth != Depth.UNKNOWN
        return self.cause if is_known and not self.delivered else ""

    @property
    def reason(self) -> str:
        """The outcome, where an unanswered probe was last seen, and the cause of a failure."""
        shown = self._shown
        is_silent = shown is not None and not shown.answered
        seen = trace_text.last_seen(self.steps, self.pods) if is_silent else ""
        return printable("; ".join(filter(None, (self.outcome, seen, self._known_cause))))

    @property
    def heading(self) -> str:
        """The two ends and the protocol."""
        target = self.attempt.destination
        return f"{self.attempt.client.label} → {target.label} ({_PROTOCOLS[target.protocol]})"

    @property
    def measurements(self) -> str:
        """The latency, the endpoints, the failures and the loss in parentheses, or ""."""
        attempt, last = self.attempt, self.attempt.backend or self.attempt
        connects = last.made_for("connect")
        times = [each.round_trip_s for each in connects if each.round_trip_s is not None]
        # A probe can be lost before the Service has chosen its endpoint.
        balanced = {each.address for each in connects if each.endpoint != each.address}
        tried = {each.endpoint for each in connects if each.endpoint} - balanced
        working = {each.endpoint for each in connects if not each.failed} & tried
        parts = [f"round trip {duration(max(times))}"] if times else []
        if len(tried) > 1:
            parts.append(f"{len(working)} of {len(tried)} endpoints respond")
        elif working and balanced:
            parts.append("1 endpoint")
        if 0 < attempt.share < 1:
            parts.append(f"about {attempt.share * 100:.2g} % of attempts fail")
        if 0 < attempt.lost < attempt.sent:
            parts.append(f"{attempt.lost} of {attempt.sent} probes lost")
        return f" ({', '.join(parts)})" if parts else ""

    def text(self, *, verbose: bool = False) -> str:
        """Return the path, the notes, the result, the cause and the remedy; no final newline."""
        attempt, path, blocks = self.attempt, self.path, [[self.heading]]
        if verbose:
            for each in attempt.exchanges + (attempt.backend.exchanges if attempt.backend else ()):
                to = with_port(each.address, each.port)
                title = f"== {each.purpose}, {each.protocol.upper()} {to}: {each.text}"
                steps = trace_text.render(each.steps, self.pods)
                blocks.append([title, *steps.rstrip("\n").split("\n")] if each.steps else [title])
        path = [each for one in _connections(path) for each in _with_relays(one, attempt.routers)]
        stages = path[:1] + [each for last, each in pairwise(path) if not _is_implied(last, each)]
        blocks.append([*_lines(stages, self.hidden_comments)])
        result = self.outcome + self.measurements
        ending = {"Result": result, "Cause": self.cause, "Remedy": self.remedy}
        blocks.append([f"Note:   {note}" for note in self.notes])
        blocks.append([f"{name + ':':<7} {text}" for name, text in ending.items() if text])
        return "\n\n".join("\n".join(map(printable, block)) for block in blocks if block)

    def to_json(self) -> dict[str, Any]:
        """Return the document of ``-o json``; each step also names its pod, "" outside of pods."""
        attempt, shown = self.attempt, self._shown
        target = attempt.destination
        unsent = {"kind": target.protocol, "src": attempt.client.ip, "dst": "", "port": target.port}
        probe = shown.probe if shown else {**unsent, "number": 0, "ident": 0, "description": ""}
        exchanges = [asdict(replace(each, steps=())) for each in attempt.exchanges]
        for each in exchanges:
            del each["steps"]
        return {
            "probe": {key: value for key, value in probe.items() if key != "token"},
            "steps": [{**step, "pod": self.pods.get(step["netns"], "")} for step in self.steps],
            "answer": {
                "ok": self.delivered,
                "text": self.outcome,
                "answered": shown is not None and shown.answered,
                "cause": self._known_cause,
            },
            "path": self.path,
            "relays": self.relays,
            "lookup": attempt.lookup and asdict(attempt.lookup),
            "exchanges": exchanges,
            "sent": attempt.sent,
            "lost": attempt.lost,
            "failure_share": self.failure_share,
            "notes": list(self.notes),
            "cause": self.cause,
            "remedy": self.remedy,
        }


def _connections(path: Sequence[Stage]) -> list[list[Stage]]:
    """Split a path at each packet that a client or a proxy sends, without the lookup's steps."""
    parts: list[list[Stage]] = []
    for stage in path:
        if not parts or stage["kind"] == "send":
            parts.append([])
        is_at_client = stage["before"] is None
        parts[-1].append({**stage, "steps": []} if is_at_client else stage)
    return parts


def _with_relays(stages: Sequence[Stage], routers: Container[str]) -> Iterator[Stage]:
    """Replace the stages in which a relay routes and encapsulates the request with one line."""
    steps = [step for each in stages for step in each["steps"] if step["direction"] == "request"]
    relays = relays_of(steps, routers)
    visits = [list(own) for _, own in groupby(stages, lambda stage: stage["node"])]
    for own, following in zip(visits, [*visits[1:], []], strict=True):
        if own[0]["node"] not in relays or own[0]["direction"] != "request" or not following:
            yield from own
            continue
        routes = [
            route_text(each["route"]) for each in own if each["kind"] == "route" and each["route"]
        ]
        summary = ": ".join((f"forwards it to {following[0]['node']}", *routes[:1]))
        yield from (each for each in own if each["kind"] not in ("route", "tunnel"))
        yield {**own[-1], "kind": "relay", "summary": summary}


def _lines(stages: Sequence[Stage], hidden_comments: str) -> Iterator[str]:
    places = ["" if _is_between(each) else _place(each) for each in stages]
    width = max(map(len, places), default=0)
    kinds = max((len(each["kind"]) for each in stages), default=0)
    for stage, place in zip(stages, places, strict=True):
        mark, rule = "✗" if stage["dropped"] else " ", stage["rule"]
        comments = trace_text.comments(rule, hidden_comments) if rule and stage["dropped"] else ""
        yield f"{mark} {stage['kind']:<{kinds}}  {place:<{width}}  {stage['summary']}{comments}"


def _is_implied(previous: Stage, stage: Stage) -> bool:
    """Whether a stage is a link without delay, to which the previous line already leads."""
    return _is_between(stage) and previous["kind"] in ("router", "relay") and not stage["delay_s"]


def _is_between(stage: Stage) -> bool:
    return stage["kind"] == "wire" and not stage["dropped"]


def _place(stage: Stage) -> str:
    return f"{stage['node']}/{stage['pod']}" if stage["pod"] else stage["node"]
