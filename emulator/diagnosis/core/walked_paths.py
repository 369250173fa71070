"""The progress of imagined connections, and the ``Failure``s that result."""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.emulator.diagnosis.core.attempt import Failure
from podwire.emulator.diagnosis.core.exchanges import probed, with_directions
from podwire.emulator.host.control.walks import CONNECT, FROM_SERVER, Frame, Turn

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.emulator.diagnosis.core.attempt import Exchange, Flow
    from podwire.emulator.host.control.node_messages import ProbeOutcome, Step
    from podwire.emulator.host.control.walks import Report

# A flow's paths have all combinations of options up to the first limit, then each option once.
MAX_COMBINED: Final = 8
MAX_PATHS: Final = 128
# Turns of one path; a routing loop with its ICMP error takes about 130, a broadcast one per node.
MAX_TURNS: Final = 4096
# Links with ever smaller MTUs that one path can have.
MAX_MTU_STEPS: Final = 4
# Failed paths that get steps: the first of each kind, and all if there are only a few.
MAX_RECORDED: Final = 256
FEW_RECORDED: Final = 64

_Decision = tuple[str, str]


@dataclass(eq=False)
class _Alternatives:
    """What the paths of one flow share."""

    count: int = 1
    seen: set[_Decision] = field(default_factory=set)


@dataclass(eq=False)
class Path:
    """A connection with one option of each decision, and its ``share`` of the flow."""

    flow: Flow
    options: dict[_Decision, int] = field(default_factory=dict)
    share: float = 1.0
    alternatives: _Alternatives = field(default_factory=_Alternatives)
    stage: int = CONNECT
    outcome: ProbeOutcome | None = None
    is_unknown: bool = False
    steps: list[Step] = field(default_factory=list)
    # The path that this one repeats with steps.
    original: Path | None = None
    _frames: list[Frame] = field(default_factory=list)
    _turns: int = 0
    # Of the stage: the first drop, and the next hop that each machine on the way still awaits.
    drop: str = ""
    _awaited: dict[str, str] = field(default_factory=dict)
    # The machine that began the stage, the last MTU that its segment exceeded, and earlier ones.
    _sender: str = ""
    _mtu: int = 0
    _tried: set[int] = field(default_factory=set)

    @property
    def works(self) -> bool:
        """Whether the connection is known to work."""
        return self.outcome is not None and self.outcome["ok"]

    @property
    def has_failed(self) -> bool:
        """Whether the connection is known not to work."""
        return not self.is_unknown if self.outcome is None else not self.works

    def next_turns(self, number: int, names: Mapping[int, str]) -> Iterator[tuple[str, Turn]]:
        """Yield what machines must do next; ``names`` has "" for receivers that drop everything."""
        flow, frames, self._frames = self.flow, self._frames, []
        work: dict[str, dict[str, Any]] = {}
        self.is_unknown |= self._turns > MAX_TURNS
        if self.outcome is not None or self._turns > MAX_TURNS:
            return
        if not self._turns:
            work[flow.node] = {"start": (flow.source, flow.address, flow.port, flow.full_size)}
        for frame in frames:
            self.is_unknown |= frame.receiver not in names
            if name := names.get(frame.receiver):
                work.setdefault(name, {"frames": []})["frames"].append(frame)
        is_new = self._mtu not in (0, *self._tried) and len(self._tried) < MAX_MTU_STEPS
        if not work and is_new and self.stage != CONNECT:
            self._tried.add(self._mtu)
            work[self._sender], self.steps, self.drop = {"repeats": True}, [], ""
        self._turns += len(work)
        for name, fields in work.items():
            options = {key: n for (at, key), n in self.options.items() if n and at == name}
            yield name, Turn(number, flow.protocol, self.stage, options, **fields)

    def add(self, name: str, report: Report | None) -> list[Path]:
        """Take a machine's report, if it gave one; return the paths with its other options."""
        if report is None:
            self.is_unknown = True
            return []
        if report.stage > self.stage:
            self.stage, self._sender, self._mtu, self._tried = report.stage, name, 0, set()
            self.steps, self.drop, self._awaited = [], "", {}
        if report.stage == self.stage:
            self.steps += report.steps
            self._mtu = report.mtu or self._mtu
            self.drop = self.drop or (report.drop and f"{name} {report.drop}")
            self._awaited[name] = report.awaited
        self._frames += [Frame(*each) for each in report.frames]
        self.outcome = self.outcome or report.outcome
        self.is_unknown |= report.is_unknown
        return [each for key, w in report.decisions.items() for each in self._fork((name, key), w)]

    def _fork(self, decision: _Decision, weights: Sequence[float]) -> list[Path]:
        shared, total = self.alternatives, sum(weights)
        if decision in self.options:
            return []
        self.options[decision] = 0
        if decision in shared.seen and shared.count >= MAX_COMBINED:
            return []
        others = [
            Path(self.flow, {**self.options, decision: n}, self.share * weights[n] / total, shared)
            for n in range(1, min(len(weights), MAX_PATHS - shared.count + 1))
        ]
        shared.seen.add(decision)
        shared.count += len(others)
        self.share -= sum(each.share for each in others)
        return others

    @property
    def kind(self) -> object:
        """What paths that fail in the same way have in common."""
        awaited = tuple(each for each in self._awaited.items() if each[1])
        where = self.drop or awaited or tuple(self._awaited)[-1:]
        return where, self.stage, self.flow.protocol, self.outcome and self.outcome["text"]

    def exchange(self, routers: frozenset[str]) -> Exchange:
        """Describe a failed path as a probe's."""
        flow, is_connect = self.flow, self.stage == CONNECT
        text = "no response" if is_connect else "small packets pass, but a full-size one is lost"
        outcome = self.outcome or {"ok": False, "text": text, "answered": False, "failure": ""}
        probe = {"kind": flow.protocol, "dst": flow.address, "port": flow.port}
        steps = with_directions(self.steps, routers) if routers else self.steps
        found = probed("connect" if is_connect else "full-size", cast("Any", probe), outcome, steps)
        if self.stage != FROM_SERVER or not steps:
            return found.exchange
        server = steps[0]["header"]
        return replace(found.exchange, endpoint=server["src"], endpoint_port=server["sport"])


def worth_recording(failed: Sequence[Path]) -> list[Path]:
    """Return repetitions of some failed paths."""
    seen: Counter[object] = Counter()
    ranks = {}
    for each in failed:
        seen[each.kind] += 1
        ranks[each] = seen[each.kind]
    chosen = sorted(failed, key=ranks.__getitem__)[
        : min(max(len(seen), FEW_RECORDED), MAX_RECORDED)
    ]
    return [Path(each.flow, dict(each.options), original=each) for each in chosen]


def failures_of(
    failed: Sequence[Path], recorded: Sequence[Path], routers: frozenset[str]
) -> dict[Flow, Failure]:
    """Combine the failed paths of each flow; one that works when it is repeated does not count."""
    exchanges = {each.original: each.exchange(routers) for each in recorded if not each.works}
    by_flow: dict[Flow, list[Path]] = defaultdict(list)
    for path in failed:
        by_flow[path.flow].append(path)
    found = {}
    for flow, paths in by_flow.items():
        if own := tuple(exchanges[each] for each in paths if each in exchanges):
            found[flow] = Failure(flow, own, min(1.0, round(sum(e.share for e in paths), 6)))
    return found
