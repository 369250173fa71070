"""Draws the schedule of a seed, as steps of the fault search (pure)."""

from __future__ import annotations

import json
import random
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.fault_kinds import KINDS, FaultKind
from podwire.testing.search.core.generator import WEIGHTS, Targets, draw_step
from podwire.testing.search.core.steps import MS, SECOND, Step
from tests.generated.soak.setups import ALL_NODES, FIRST_NODES, SETUPS

if TYPE_CHECKING:
    from collections.abc import Sequence

STEPS: Final = 20
GAPS_MS: Final = (0, 10, 300, 1000, 2000, 5000)
LONGEST_FAULT_S: Final = 20
SERVERS: Final = ("etcd", "controlplane")
WORKLOAD: Final = "deployment/web"
INCIDENTS: Final = ("dns-race", "snat-race", "vxlan-checksum", "invalid-reset")

# The steps that ``Cluster.schedule`` does not have; each is a method of ``Operations``.
OPERATIONS: Final = {
    kind.name: kind
    for kind in (
        FaultKind("flap", "link", simpler="cut"),
        FaultKind("outage", "process", simpler="poweroff", stops=True),
        FaultKind("comeback", "process", simpler="poweroff", stops=True),
        FaultKind("join", "disruption", lasts=False),
        FaultKind("remove", "disruption", lasts=False),
        FaultKind("fill", "disruption"),
    )
}
# The search's own draws, except for DNS, which these clusters lack.
_SEARCH_WEIGHTS: Final = {name: weight for name, weight in WEIGHTS.items() if name != "dns"}
_WEIGHTS: Final = _SEARCH_WEIGHTS | {
    "crash": 5,
    "rollout_restart": 1,
    "drain": 1,
    "slow": 1,
    "incident": 1,
    "cut_server": 2,
    "split": 2,
    "flap": 4,
    "outage": 4,
    "comeback": 3,
    "join": 7,
    "remove": 4,
    "fill": 8,
}


class SoakStep(Step):
    """A step whose kind can also be one of ``OPERATIONS``."""

    __slots__ = ()

    @property
    def kind(self) -> FaultKind:
        return OPERATIONS.get(self.fault) or KINDS[self.fault]


def draw_sequence(network: str, seed: int, count: int = STEPS) -> tuple[SoakStep, ...]:
    """Return steps without the calm periods of a search, so that most of them overlap."""
    drawer = _Drawer(network, random.Random(f"{network}/{seed}"))
    while len(drawer.steps) < count:
        drawer.try_step()
    return tuple(drawer.steps)


def format_steps(steps: Sequence[Step]) -> str:
    """Return the argument of ``--replay``."""
    rows = [
        [step.at_us, step.for_us, step.fault, step.places, dict(step.options)] for step in steps
    ]
    return json.dumps(rows, separators=(",", ":"))


def parse_steps(text: str) -> tuple[SoakStep, ...]:
    """Read what ``format_steps`` has written."""
    return tuple(
        SoakStep(at_us, for_us, fault, tuple(places), tuple(options.items()))
        for at_us, for_us, fault, places, options in json.loads(text)
    )


class _Drawer:
    """Appends steps, and tracks which nodes the cluster has by then."""

    def __init__(self, network: str, rng: random.Random) -> None:
        self.steps: list[SoakStep] = []
        self._setup = SETUPS[network]
        self._rng = rng
        self._nodes = [*FIRST_NODES]
        self._now_us = 0

    def try_step(self) -> None:
        """Draw a step, and keep it unless it conflicts with an active one."""
        [name] = self._rng.choices([*_WEIGHTS], [*_WEIGHTS.values()])
        targets = self._targets()
        if name in _SEARCH_WEIGHTS:
            drawn, _ = draw_step(self._rng.random, targets, [name], self._now_us, LONGEST_FAULT_S)
            step = SoakStep(*drawn)
        else:
            step = self._draw(name, targets)
        active = [each for each in self.steps if each.ends_us > self._now_us]
        if step is None or not targets.can_overlap(step, active):
            return
        self.steps.append(step)
        if step.fault == "join":
            self._nodes.append(step.places[0])
            # Faults can name the node only after the request has arrived.
            self._now_us += 10 * MS
        elif step.fault == "remove":
            self._nodes.remove(step.places[0])
        self._now_us += self._rng.choice(GAPS_MS) * MS

    def _targets(self) -> Targets:
        nodes = tuple(self._nodes)
        daemons = (*self._setup.daemons * 2, "kubelet", "kube-proxy")
        return Targets(
            # The search prefers these sides, and draws most shapes of partitions between them.
            pods=nodes,
            nodes=nodes,
            peers=nodes,
            programs=tuple(f"{node}/{daemon}" for node in nodes for daemon in daemons),
            machines=(*nodes, *SERVERS),
            disruptions=(
                ("delete_pod", WORKLOAD),
                ("rollout_restart", WORKLOAD),
                *(("drain", node) for node in nodes),
            ),
        )

    def _draw(self, name: str, targets: Targets) -> SoakStep | None:
        """Draw a step that the search does not have; None if the nodes are too many or too few."""
        choice = self._rng.choice
        node, other = self._rng.sample(self._nodes, 2)
        absent = [each for each in ALL_NODES if each not in self._nodes]
        seconds = choice((1, 5, LONGEST_FAULT_S))
        match name:
            case "slow":
                return self._step(name, seconds, choice(targets.machines + targets.programs))
            case "incident":
                return self._step(name, seconds, choice(INCIDENTS), nodes=node)
            case "cut_server":
                return self._step("cut", seconds, node, choice(SERVERS))
            case "split":
                others = ",".join(each for each in self._nodes if each != node)
                return self._step("cut", choice(self._setup.outages_s), node, others)
            case "flap":
                period_s = choice((0.5, 2, 5))
                return self._step(name, period_s * choice((3, 6)), node, other, period_s=period_s)
            case "outage":
                options = {"how": choice(("poweroff", "hang", "cut"))}
                # A kubelet registers its Node only when it starts.
                options["deletes_node"] = options["how"] == "poweroff" and choice((True, False))
                return self._step(name, choice(self._setup.outages_s), node, **options)
            case "comeback":
                side = choice(([node], [node, other])) if len(self._nodes) > 2 else [node]
                rest = [each for each in self._nodes if each not in side]
                away_s = choice(self._setup.outages_s[1:])
                options = {"side": ",".join(side), "rest": ",".join(rest), "away_s": away_s}
                return self._step(name, away_s + seconds, node, pods=choice((2, 5, 8)), **options)
            case "join" if absent:
                return self._step(name, 0, choice(absent))
            case "remove" if len(self._nodes) > 2:
                return self._step(name, 0, node, force=choice((True, False)))
            case "fill":
                end = choice(("delete", "force", "keep"))
                return self._step(name, seconds, node, pods=choice((1, 4, 7)), end=end)
        return None

    def _step(self, fault: str, seconds: float, *places: str, **options: Any) -> SoakStep:
        return SoakStep(self._now_us, int(seconds * SECOND), fault, places, tuple(options.items()))
