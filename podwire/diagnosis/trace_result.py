"""The result of ``podwire trace``, as text and as JSON.

Both forms are built from the stages of ``core/output/path.py``.  The text is shorter than the JSON:
it merges the stages at a relay into one line, and omits a link to which the previous line leads.
If it still exceeds a screen, ``core/output/abridging.py`` shortens it further.
"""

from __future__ import annotations

from dataclasses import asdict, dataclass, field, replace
from itertools import groupby, pairwise
from typing import TYPE_CHECKING, Any, Final

from podwire.cluster.client import trace_text
from podwire.diagnosis.core.diffs.layout import remedy_lines
from podwire.diagnosis.core.model.evidence import Evidence
from podwire.diagnosis.core.model.finding import Depth
from podwire.diagnosis.core.output.abridging import SCREEN_LINES, fitted, fitted_notes
from podwire.diagnosis.core.output.change_lines import (
    MAX_CHANGES_SHOWN,
    change_lines,
    fitted_change_lines,
)
from podwire.diagnosis.core.output.path import short_path, shown_exchange
from podwire.diagnosis.core.packets.flooding import without_copies
from podwire.diagnosis.core.packets.journey import relays_of, with_port
from podwire.diagnosis.core.packets.step_texts import duration, route_text
from podwire.emulator.base.text.printable import printable

if TYPE_CHECKING:
    from collections.abc import Container, Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.attempt import Attempt, Exchange
    from podwire.diagnosis.core.model.change import Change
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.output.stages import Stage
    from podwire.diagnosis.core.packets.exchanges import Probed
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
    # A regular expression for the pod network's rule comments that are not shown.
    hidden_comments: str = ""
    # The pods by the names of their network namespaces.
    pods: Mapping[str, str] = field(default_factory=dict)
    # After a delivery, it has only the machines that the probes passed.
    evidence: Evidence = field(default_factory=Evidence, repr=False)
    # The exchange that the cause describes, if the attempt has several that it could describe.
    explained: Exchange | None = field(default=None, repr=False)

    @property
    def delivered(self) -> bool:
        """Whether the client would succeed."""
        lookup = self.attempt.lookup
        if lookup and lookup.error:
            return False
        deciding = self.attempt.backend or self.attempt
        if not deciding.made_for("connect"):
            return False
        return not any(exchange.failed for exchange in deciding.exchanges)

    @property
    def failure_share(self) -> float:
        """The estimated fraction of the client's attempts that fail."""
        if self.delivered:
            return 0.0
        # Without a measured share, nothing was sent and every attempt fails.
        return round(self.attempt.share, 3) or 1.0

    @property
    def cause(self) -> str:
        """The root cause of a failure or a degradation, or ""."""
        return self.finding.cause if self.finding else ""

    @property
    def kind(self) -> str:
        """The kind of the cause, or ""."""
        return self.finding.kind if self.finding else ""

    @property
    def replaced_kinds(self) -> tuple[str, ...]:
        """The kinds of the findings that the cause explains."""
        return self.finding.replaced_kinds if self.finding else ()

    @property
    def remedy(self) -> str:
        """How to repair the cause, or ""."""
        return self.finding.remedy if self.finding else ""

    @property
    def diff(self) -> tuple[str, ...]:
        """What a long command of the remedy changes, or nothing."""
        return self.finding.diff if self.finding else ()

    @property
    def changes(self) -> tuple[Change, ...]:
        """The changes that touch the path of a failure, newest first."""
        return self.finding.changes if self.finding else ()

    @property
    def _shown(self) -> Probed | None:
        """The probe of the path; if a proxy's backend fails, the first probe that failed."""
        exchange = shown_exchange(self.attempt, self.explained)
        for probe in self.probes:
            if probe.exchange == exchange and self.attempt.backend is None:
                return probe
        for probe in self.probes:
            if probe.exchange.failed:
                return probe
        for probe in self.probes:
            if probe.exchange.purpose == "connect":
                return probe
        return self.probes[0] if self.probes else None

    @property
    def steps(self) -> Sequence[Step]:
        """The steps of that probe, oldest first; for an HTTP request, those of its connection."""
        shown = self._shown
        if shown is None:
            return ()
        return shown.exchange.steps or shown.handshake

    @property
    def path(self) -> list[Stage]:
        """The stages of the short path."""
        return short_path(self.attempt, self.pods, self.explained)

    @property
    def relays(self) -> dict[str, list[str]]:
        """The nodes that relay the "request" and the "reply" of ``path``, in order."""
        relays: dict[str, list[str]] = {"request": [], "reply": []}
        for stages in _connections(self.path):
            for direction in relays:
                relays[direction] += relays_of(_steps_of(stages, direction), self.attempt.routers)
        return relays

    @property
    def outcome(self) -> str:
        """What the client sees."""
        attempt, shown = self.attempt, self._shown
        if attempt.lookup and attempt.lookup.error:
            text = f"{attempt.lookup.name} does not resolve: {attempt.lookup.error}"
            exchange = shown_exchange(attempt, self.explained)
            if exchange is None or exchange.purpose == "lookup" or not exchange.failed:
                return text
            return f"{text}; to {with_port(exchange.address, exchange.port)}: {exchange.text}"
        if shown is None:
            end = attempt.destination.label if attempt.client.ip else attempt.client.label
            problem = "is not served" if attempt.decision else "has no address"
            return f"not sent: {end} {problem}"
        last = attempt.exchanges[-1]
        if self.delivered and last.purpose == "request":
            return last.text
        return shown.exchange.text

    @property
    def _known_cause(self) -> str:
        """The cause of a failure; "" after a delivery, or if only its symptom is known."""
        if self.finding is None or self.finding.depth == Depth.UNKNOWN or self.delivered:
            return ""
        return self.cause

    @property
    def reason(self) -> str:
        """The outcome, where an unanswered probe was last seen, and the cause of a failure."""
        shown = self._shown
        last_seen = ""
        if shown is not None and not shown.answered:
            last_seen = trace_text.last_seen(without_copies(self.steps), self.pods)
        return printable("; ".join(filter(None, (self.outcome, last_seen, self._known_cause))))

    @property
    def heading(self) -> str:
        """The two ends and the protocol."""
        target = self.attempt.destination
        return f"{self.attempt.client.label} → {target.label} ({_PROTOCOLS[target.protocol]})"

    @property
    def measurements(self) -> str:
        """The latency, the endpoints, the failures and the loss in parentheses, or ""."""
        attempt = self.attempt
        connects = (attempt.backend or attempt).made_for("connect")
        shown = shown_exchange(attempt, self.explained)
        if shown is not None and shown.purpose == "lookup":
            connects = ()  # the path does not show them
        parts = []
        times = [connect.round_trip_s for connect in connects if connect.round_trip_s is not None]
        if times:
            parts.append(f"round trip {duration(max(times))}")
        if endpoints := _endpoints_text(connects):
            parts.append(endpoints)
        if 0 < attempt.share < 1:
            is_sampled = attempt.is_sampled or (attempt.backend or attempt).is_sampled
            basis = " in a small sample" if is_sampled else ""
            parts.append(f"about {attempt.share * 100:.2g} % of attempts fail{basis}")
        if 0 < attempt.lost < attempt.sent:
            parts.append(f"{attempt.lost} of {attempt.sent} probes lost")
        return f" ({', '.join(parts)})" if parts else ""

    def text(self, *, verbose: bool = False) -> str:
        """Return the path, the notes, the result, the cause and the remedy; no final newline."""
        blocks = [[self.heading]]
        if verbose:
            blocks += map(self._exchange_lines, self.attempt.exchanges)
            for tier in self.attempt.tiers:
                blocks += map(self._exchange_lines, tier.exchanges)
        stages, notes, result = self._printed_stages(), self.notes, self._result_lines()
        changes = change_lines(self.finding) if self.finding else []
        if not verbose:
            # The heading, and the empty line before each of the other paragraphs.
            free_lines = SCREEN_LINES - len(result) - 3 - bool(notes) - bool(changes)
            # The undos get only the lines that the path and the notes leave.
            summaries = min(len(self.changes), MAX_CHANGES_SHOWN)
            stages = fitted(stages, free_lines - summaries - len(notes))
            notes = fitted_notes(notes, free_lines - summaries - len(stages))
            if self.finding:
                changes = fitted_change_lines(self.finding, free_lines - len(stages) - len(notes))
        blocks.append(list(_lines(stages, self.hidden_comments)))
        blocks.append([f"Note:   {note}" for note in notes])
        blocks.append(changes)
        blocks.append(result)
        paragraphs = ["\n".join(map(printable, lines)) for lines in blocks if lines]
        return "\n\n".join(paragraphs)

    def _exchange_lines(self, exchange: Exchange) -> list[str]:
        """Return a title for an exchange, and all of its steps."""
        destination = with_port(exchange.address, exchange.port)
        protocol = exchange.protocol.upper()
        lines = [f"== {exchange.purpose}, {protocol} {destination}: {exchange.text}"]
        if exchange.steps:
            lines += trace_text.render(exchange.steps, self.pods).rstrip("\n").split("\n")
        return lines

    def _printed_stages(self) -> list[Stage]:
        """Return the stages of ``path`` that get a line in the text."""
        stages: list[Stage] = []
        for connection in _connections(self.path):
            stages += _with_relays(connection, self.attempt.routers)
        printed = stages[:1]
        for previous, stage in pairwise(stages):
            if not _is_implied(previous, stage):
                printed.append(stage)
        return printed

    def _result_lines(self) -> list[str]:
        lines = [f"Result: {self.outcome}{self.measurements}"]
        if self.cause:
            lines.append(f"Cause:  {self.cause}")
        if self.finding and self.remedy:
            lines += remedy_lines(self.finding, "Remedy: ")
        return lines

    def to_json(self) -> dict[str, Any]:
        """Return the document of ``-o json``; each step also names its pod, "" outside of pods."""
        attempt, shown = self.attempt, self._shown
        return {
            "probe": self._probe_json(),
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
            "exchanges": list(map(_exchange_json, attempt.exchanges)),
            "responses": _responses_json(attempt),
            "sent": attempt.sent,
            "lost": attempt.lost,
            "failure_share": self.failure_share,
            "notes": list(self.notes),
            "cause": self.cause,
            "remedy": str(self.remedy),
            "commands": list(self.finding.commands if self.finding else ()),
            "kind": str(self.kind),
            "replaced_kinds": list(map(str, self.replaced_kinds)),
            "diff": list(self.diff),
            "changes": list(map(asdict, self.changes)),
        }

    def _probe_json(self) -> dict[str, Any]:
        """Return the shown probe without its token, or the same fields if none was sent."""
        if shown := self._shown:
            return {key: value for key, value in shown.probe.items() if key != "token"}
        return {
            "kind": self.attempt.destination.protocol,
            "src": self.attempt.client.ip,
            "dst": "",
            "port": self.attempt.destination.port,
            "number": 0,
            "ident": 0,
            "description": "",
        }


def _responses_json(attempt: Attempt) -> list[dict[str, Any]]:
    """Return the status of each endpoint, and then of each endpoint behind a proxy."""
    responses = []
    for each in filter(None, (attempt, *attempt.onward, attempt.backend)):
        for url, exchange in each.responses:
            request = {"host": url.host, "path": url.path, "endpoint": exchange.endpoint}
            responses.append({**request, "http_status": exchange.http_status})
    return responses


def _exchange_json(exchange: Exchange) -> dict[str, Any]:
    """Return the fields of an exchange without its steps and its body."""
    # ``asdict`` would copy all steps.
    fields = asdict(replace(exchange, steps=()))
    del fields["steps"], fields["body"]
    return fields


def _endpoints_text(connects: Sequence[Exchange]) -> str:
    """Return how many endpoints respond; "" if the probes went to a single plain address."""
    frontends = {connect.address for connect in connects if connect.endpoint != connect.address}
    # A probe can be lost before the Service has chosen its endpoint.
    tried = {connect.endpoint for connect in connects if connect.endpoint} - frontends
    working = {connect.endpoint for connect in connects if not connect.failed} & tried
    if len(tried) > 1:
        return f"{len(working)} of {len(tried)} endpoints respond"
    if working and frontends:
        return "1 endpoint"
    return ""


def _connections(path: Sequence[Stage]) -> list[list[Stage]]:
    """Split a path at each packet that a client or a proxy sends, without the lookup's steps."""
    parts: list[list[Stage]] = []
    for stage in path:
        if not parts or stage["kind"] == "send":
            parts.append([])
        is_at_client = stage["before"] is None
        if is_at_client:
            parts[-1].append({**stage, "steps": []})
        else:
            parts[-1].append(stage)
    return parts


def _steps_of(stages: Sequence[Stage], direction: str) -> list[Step]:
    """Return the steps of the request or of the reply in these stages."""
    steps = []
    for stage in stages:
        steps += [step for step in stage["steps"] if step["direction"] == direction]
    return steps


def _with_relays(stages: Sequence[Stage], routers: Container[str]) -> Iterator[Stage]:
    """Replace the stages in which a relay routes and encapsulates the request with one line."""
    relays = relays_of(_steps_of(stages, "request"), routers)
    if any(stage["kind"] == "loop" for stage in stages):
        relays = []  # the routes of a loop are what is wrong
    visits = [list(visit) for _, visit in groupby(stages, lambda stage: stage["node"])]
    for visit, following in pairwise(visits):
        if visit[0]["node"] in relays and visit[0]["direction"] == "request":
            yield from _relay_stages(visit, next_node=following[0]["node"])
        else:
            yield from visit
    yield from visits[-1]


def _relay_stages(visit: Sequence[Stage], next_node: str) -> Iterator[Stage]:
    """Yield the stages at a relay, with one of the kind "relay" for its routes and tunnel."""
    routes = []
    for stage in visit:
        if stage["kind"] not in ("route", "tunnel"):
            yield stage
        elif stage["kind"] == "route" and stage["route"]:
            routes.append(stage["route"])
    summary = f"forwards it to {next_node}"
    if routes:
        summary += f": {route_text(routes[0])}"
    yield {**visit[-1], "kind": "relay", "summary": summary}


def _lines(stages: Sequence[Stage], hidden_comments: str) -> Iterator[str]:
    """Yield a line for each stage, with aligned columns for its kind, place and summary."""
    places = list(map(_place_text, stages))
    place_width = max(map(len, places), default=0)
    kind_width = max((len(stage["kind"]) for stage in stages), default=0)
    for stage, place in zip(stages, places, strict=True):
        mark = "✗" if stage["dropped"] else " "
        line = f"{mark} {stage['kind']:<{kind_width}}  {place:<{place_width}}  {stage['summary']}"
        if stage["dropped"] and stage["rule"]:
            line += trace_text.comments(stage["rule"], hidden_comments)
        yield line


def _is_implied(previous: Stage, stage: Stage) -> bool:
    """Return whether a stage is a link without delay, to which the previous line already leads."""
    return _is_crossing(stage) and previous["kind"] in ("router", "relay") and not stage["delay_s"]


def _is_crossing(stage: Stage) -> bool:
    """Return whether the packet passes from one machine to another in a stage."""
    return stage["kind"] == "wire" and not stage["dropped"]


def _place_text(stage: Stage) -> str:
    """Return the machine and the pod of a stage; "" between two machines."""
    if _is_crossing(stage):
        return ""
    if stage["pod"]:
        return f"{stage['node']}/{stage['pod']}"
    return stage["node"]
