"""The progress of imagined connections through the nodes, and the ``Failure``s that result.

``diagnose`` sends no packets.  It *walks* a ``Flow``: each node evaluates the flow's packets in a
sandbox, and reports the frames that it would send (see ``host/control/walks.py``).  The caller
alternates between ``Path.next_turns`` and ``Path.add`` until no machine has anything left to do.

A node may report a random or hashed *decision*, such as kube-proxy's choice of an endpoint.  The
path continues with the first option, and forks a new path for each of the others.  Each path has
its ``share`` of the flow's connections.  For a Service with three endpoints::

    Path(options={})                            share 1
    node-0 reports the decision "web" with the weights [1, 1, 1]
    Path(options={("node-0", "web"): 0})        share 1/3, continues
    Path(options={("node-0", "web"): 1})        share 1/3, starts from the beginning
    Path(options={("node-0", "web"): 2})        share 1/3, starts from the beginning

Recording steps is expensive, so paths are first walked without them.  ``worth_recording`` selects
failed paths to be repeated with steps, and ``failures_of`` combines both results.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.diagnosis.core.model.attempt import Failure
from podwire.diagnosis.core.model.groups import by_key
from podwire.diagnosis.core.packets.exchanges import failed_outcome, probed, with_directions
from podwire.emulator.host.control.walks import CONNECT, FROM_SERVER, Frame, Turn

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from podwire.diagnosis.core.model.attempt import Exchange, Flow, Purpose
    from podwire.emulator.host.control.node_messages import ProbeOutcome, Step
    from podwire.emulator.host.control.walks import Report

# A flow's paths have all combinations of options up to the first limit, then each option once.
MAX_COMBINED: Final = 8
MAX_PATHS: Final = 128
# Turns of one path; a routing loop with its ICMP error takes about 130, a broadcast one per node.
MAX_TURNS: Final = 4096
# Drops for one MTU: VXLAN over IPv6 loses a packet as it learns one, and only the next is reported.
DROPS_PER_MTU: Final = 2
# Segments lost on a path with four ever smaller MTUs, each found by a router and then by a tunnel.
MAX_MTU_STEPS: Final = 4 * (1 + DROPS_PER_MTU)
# Failed paths that get steps: the first of each kind, and all if there are only a few.
MAX_RECORDED: Final = 256
FEW_RECORDED: Final = 64
# Rounding makes shares such as three thirds add up to exactly 1.
_SHARE_DIGITS: Final = 6

# A machine, and its name for a decision.
_Decision = tuple[str, str]
# By machine: the fields of its next ``Turn`` that say what it must do.
_Work = dict[str, dict[str, Any]]


@dataclass(eq=False)
class _Alternatives:
    """What the paths of one flow share: their number, and the decisions at which one has forked."""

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
    # None if the client got no response, or has not got one yet.
    outcome: ProbeOutcome | None = None
    # Whether the walk is incomplete, so that a missing outcome proves nothing.
    is_unknown: bool = False
    steps: list[Step] = field(default_factory=list)
    # The path that this one repeats with steps.
    original: Path | None = None
    # The frames that are on their way to a machine.
    _frames: list[Frame] = field(default_factory=list)
    _turns: int = 0
    # Of the stage: the first drop, and the next hop that each machine on the path still awaits.
    drop: str = ""
    _awaited: dict[str, str] = field(default_factory=dict)
    # The machine that began the stage, the last MTU that its segment exceeded, and earlier ones.
    _sender: str = ""
    _mtu: int = 0
    _tried_mtus: list[int] = field(default_factory=list)

    @property
    def works(self) -> bool:
        """Whether the connection is known to work."""
        return self.outcome is not None and self.outcome["ok"]

    @property
    def has_failed(self) -> bool:
        """Whether the connection is known not to work."""
        if self.outcome is None:
            return not self.is_unknown
        return not self.works

    def next_turns(self, number: int, names: Mapping[int, str]) -> Iterator[tuple[str, Turn]]:
        """Yield each machine that must act next, with its turn; nothing if the path has ended.

        ``number`` identifies the path in the turns.  ``names`` has the machines by their addresses,
        and "" for receivers that drop everything.
        """
        frames, self._frames = self._frames, []
        if self._turns > MAX_TURNS:
            self.is_unknown = True
            return
        if self.outcome is not None:
            return
        work = self._start() if self._turns == 0 else self._deliver(frames, names)
        if not work:
            work = self._repeat_with_smaller_mtu()
        self._turns += len(work)
        for name, fields in work.items():
            options = self._options_at(name)
            yield name, Turn(number, self.flow.protocol, self.stage, options, **fields)

    def _start(self) -> _Work:
        flow = self.flow
        return {flow.node: {"start": (flow.source, flow.address, flow.port, flow.full_size)}}

    def _deliver(self, frames: Sequence[Frame], names: Mapping[int, str]) -> _Work:
        """Group frames by the machines that receive them."""
        work: _Work = {}
        for frame in frames:
            name = names.get(frame.receiver)
            if name is None:
                self.is_unknown = True
            elif name:
                work.setdefault(name, {"frames": []})["frames"].append(frame)
        return work

    def _repeat_with_smaller_mtu(self) -> _Work:
        """Have the sender repeat a segment that was too big, as path MTU discovery does."""
        may_help = self._mtu != 0 and self._tried_mtus.count(self._mtu) < DROPS_PER_MTU
        if self.stage == CONNECT or not may_help or len(self._tried_mtus) >= MAX_MTU_STEPS:
            return {}
        self._tried_mtus.append(self._mtu)
        self.steps = []
        self.drop = ""
        return {self._sender: {"repeats": True}}

    def _options_at(self, name: str) -> dict[str, int]:
        """Return the decisions of a machine for which the path does not take the first option."""
        options = {}
        for (machine, decision), option in self.options.items():
            if machine == name and option != 0:
                options[decision] = option
        return options

    def add(self, name: str, report: Report | None) -> list[Path]:
        """Apply a machine's report, or None if it gave none; return the paths that fork off."""
        if report is None:
            self.is_unknown = True
            return []
        if report.stage > self.stage:
            self._begin_stage(report.stage, sender=name)
        if report.stage == self.stage:
            self.steps += report.steps
            self._mtu = report.mtu or self._mtu
            if report.drop and not self.drop:
                self.drop = f"{name} {report.drop}"
            self._awaited[name] = report.awaited
        self._frames += [Frame(*fields) for fields in report.frames]
        self.outcome = self.outcome or report.outcome
        self.is_unknown |= report.is_unknown
        forks = []
        for decision, weights in report.decisions.items():
            forks += self._fork((name, decision), weights)
        return forks

    def _begin_stage(self, stage: int, sender: str) -> None:
        """Forget the previous stage, which has succeeded."""
        self.stage = stage
        self.steps = []
        self.drop = ""
        self._awaited = {}
        self._sender = sender
        self._mtu = 0
        self._tried_mtus = []

    def _fork(self, decision: _Decision, weights: Sequence[float]) -> list[Path]:
        """Take the first option of a new decision, and return paths for the other options."""
        if decision in self.options:
            return []
        self.options[decision] = 0
        shared = self.alternatives
        if decision in shared.seen and shared.count >= MAX_COMBINED:
            return []
        total = sum(weights)
        count = min(len(weights) - 1, MAX_PATHS - shared.count)
        forks = []
        for option in range(1, count + 1):
            options = {**self.options, decision: option}
            share = self.share * weights[option] / total
            forks.append(Path(self.flow, options, share, alternatives=shared))
        shared.seen.add(decision)
        shared.count += len(forks)
        self.share -= sum(fork.share for fork in forks)
        return forks

    @property
    def kind(self) -> object:
        """A value that is equal for paths that fail in the same way."""
        text = self.outcome["text"] if self.outcome else None
        return self._where_it_ended(), self.stage, self.flow.protocol, text

    def _where_it_ended(self) -> object:
        """Return the drop, or else the unresolved next hops, or else the last machine reached."""
        if self.drop:
            return self.drop
        unresolved = tuple((name, hop) for name, hop in self._awaited.items() if hop)
        return unresolved or tuple(self._awaited)[-1:]

    def exchange(self, routers: frozenset[str]) -> Exchange:
        """Return the exchange that a real probe on this failed path would have had."""
        purpose: Purpose = "connect"
        text = "no response"
        if self.stage != CONNECT:
            purpose = "full-size"
            text = "small packets pass, but a full-size one is lost"
        outcome = self.outcome or failed_outcome(text, answered=False)
        probe = {"kind": self.flow.protocol, "dst": self.flow.address, "port": self.flow.port}
        steps = with_directions(self.steps, routers) if routers else self.steps
        exchange = probed(purpose, cast("Any", probe), outcome, steps).exchange
        if self.stage != FROM_SERVER or not steps:
            return exchange
        # In the last stage the endpoint is the sender of the packet, not its destination.
        header = steps[0]["header"]
        return replace(exchange, endpoint=header["src"], endpoint_port=header["sport"])


def known_results(paths: Sequence[Path]) -> dict[Flow, bool]:
    """Return True for each flow whose paths all work, and False for each with a failed path."""
    doubtful = {path.flow for path in paths if not path.works}
    results = {path.flow: True for path in paths if path.flow not in doubtful}
    return results | {path.flow: False for path in paths if path.has_failed}


def worth_recording(failed: Sequence[Path]) -> list[Path]:
    """Return new paths that repeat some failed ones: the first of each kind, then the second..."""
    count_by_kind: Counter[object] = Counter()
    ranks = {}
    for path in failed:
        count_by_kind[path.kind] += 1
        ranks[path] = count_by_kind[path.kind]
    limit = min(max(len(count_by_kind), FEW_RECORDED), MAX_RECORDED)
    chosen = sorted(failed, key=lambda path: ranks[path])[:limit]
    return [Path(path.flow, dict(path.options), original=path) for path in chosen]


def failures_of(
    failed: Sequence[Path], recorded: Sequence[Path], routers: frozenset[str]
) -> dict[Flow, Failure]:
    """Return a ``Failure`` for each flow with a failed path whose repetition did not work either.

    ``recorded`` are the repetitions.  The share counts all ``failed`` paths of the flow.
    """
    exchange_by_path = {}
    for repetition in recorded:
        if not repetition.works:
            exchange_by_path[repetition.original] = repetition.exchange(routers)
    failures = {}
    for flow, paths in by_key((path.flow, path) for path in failed).items():
        exchanges = tuple(exchange_by_path[path] for path in paths if path in exchange_by_path)
        if exchanges:
            share = round(sum(path.share for path in paths), _SHARE_DIGITS)
            failures[flow] = Failure(flow, exchanges, share=min(1.0, share))
    return failures
