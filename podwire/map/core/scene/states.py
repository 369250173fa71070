"""Derives the one state that the picture shows for each machine and pod, and the links' faults."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.controllers.shared.core.pods import is_finished
from podwire.diagnosis.core.model.obstacle import sides
from podwire.diagnosis.core.services.pods import is_ready
from podwire.diagnosis.core.views.objects import condition, machine_of
from podwire.map.core.snapshot import root_namespace

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from podwire.diagnosis.core.model.evidence import Evidence, Object
    from podwire.emulator.net.topology import Machine

# A tone selects a color and a glyph.  These are ordered from the best to the worst.
TONES: Final = ("idle", "good", "busy", "bad")


class State(NamedTuple):
    """A state's identifier, the word that is shown, and one of ``TONES``."""

    name: str
    word: str
    tone: str

    @property
    def is_down(self) -> bool:
        """Whether a machine in this state runs nothing."""
        return self.name in ("silent", "crashed", "powered-off", "hung")


STATES: Final = {
    state.name: state
    for state in (
        State("ready", "Ready", "good"),
        State("running", "running", "good"),
        State("waiting", "waiting", "busy"),
        State("not-ready", "NotReady", "busy"),
        State("starting", "starting", "busy"),
        State("stopping", "stopping", "busy"),
        State("slow", "slow", "busy"),
        State("partitioned", "partitioned", "busy"),
        State("cut-off", "cut off", "bad"),
        State("nic-down", "NIC down", "bad"),
        State("silent", "no reply", "bad"),
        State("crashed", "crashed", "bad"),
        State("powered-off", "no power", "bad"),
        State("hung", "hung", "bad"),
    )
}


class FaultBetween(NamedTuple):
    """What happens to the packets between two sets of machines; ``near`` is the smaller set."""

    near: frozenset[str]
    far: frozenset[str]
    # The end of a sentence about the link, such as "is cut".
    effect: str
    is_cut: bool

    @property
    def tone(self) -> str:
        """The one of ``TONES`` in which the fault is drawn."""
        return "bad" if self.is_cut else "busy"

    @property
    def short_label(self) -> str:
        """The label of the fault where the machines need not be named."""
        return "✕ cut" if self.is_cut else self.effect


def is_marked_ready(obj: Object) -> bool:
    """Return whether the Ready condition of a Node or pod is true."""
    return condition(obj, "Ready").get("status") == "True"


def link_faults(evidence: Evidence) -> list[FaultBetween]:
    """Merge the faulty links that the machines report: one node cut from 29 others is one fault."""
    known = evidence.topology.by_name
    responding = known.keys() - evidence.silent.keys()
    # The pairs of machines, by the effect on their link and whether that is a cut.
    pairs_by_effect: dict[tuple[str, bool], list[tuple[str, str]]] = {}
    for name, node in evidence.nodes.items():
        if name not in known:
            continue
        for link in node["links"]:
            is_cut = link["loss"] == 100
            pairs = pairs_by_effect.setdefault((link["effect"], is_cut), [])
            for peer in link["peers"]:
                if peer in responding and peer != name:
                    pairs.append((name, peer))
    faults = []
    for (effect, is_cut), pairs in pairs_by_effect.items():
        for both_sides in sides(pairs):
            near, far = sorted(both_sides, key=lambda side: (len(side), min(side)))
            faults.append(FaultBetween(near, far, effect, is_cut))
    return faults


def machine_states(evidence: Evidence, faults: Sequence[FaultBetween]) -> dict[str, State]:
    """Return the state of each machine, by its name."""
    readiness = {}
    for node in evidence.all("Node"):
        readiness[machine_of(node["metadata"]["name"], evidence)] = is_marked_ready(node)
    states = {}
    for machine in evidence.topology.machines:
        states[machine.name] = STATES[_machine_state(machine, evidence, faults, readiness)]
    return states


def _machine_state(
    machine: Machine,
    evidence: Evidence,
    faults: Sequence[FaultBetween],
    readiness: Mapping[str, bool],
) -> str:
    """Return the name of a machine's most fundamental problem, or else of its Node's state."""
    name = machine.name
    if machine.state != "running":
        return machine.state
    if name in evidence.slow:
        return "slow"
    if name in evidence.silent:
        return "silent"
    if name in evidence.waiting:
        return "waiting"
    if _are_all_nics_down(machine, evidence):
        return "nic-down"
    if isolation := _isolation(name, evidence, faults):
        return isolation
    if name not in readiness:
        return "running"
    return "ready" if readiness[name] else "not-ready"


def _are_all_nics_down(machine: Machine, evidence: Evidence) -> bool:
    node = evidence.nodes.get(machine.name)
    if node is None or not machine.interfaces:
        return False
    down = {device["name"] for device in root_namespace(node)["devices"] if not device["up"]}
    return all(nic.name in down for nic in machine.interfaces)


def _isolation(name: str, evidence: Evidence, faults: Sequence[FaultBetween]) -> str:
    """Return "cut-off" or "partitioned" for a machine on the smaller side of a cut, or else ""."""
    node = evidence.nodes.get(name)
    detours = node["detours"] if node else {}
    for fault in faults:
        # A single cut link is drawn as a line, and does not change the state of its ends.
        if not fault.is_cut or name not in fault.near or len(fault.far) <= 1:
            continue
        if fault.far <= detours.keys():
            continue
        is_alone = len(fault.near) == 1 and evidence.nodes.keys() <= fault.near | fault.far
        return "cut-off" if is_alone else "partitioned"
    return ""


def pod_state(pod: Object, machine_state: State | None) -> State:
    """Return the state of a pod, given that of its machine if it has one."""
    if is_finished(pod):
        phase = pod["status"]["phase"]
        return State("finished", word=phase, tone="bad" if phase == "Failed" else "idle")
    if machine_state is not None and machine_state.is_down:
        return State("unreachable", word="unreachable", tone="bad")
    if pod["metadata"].get("deletionTimestamp"):
        return State("terminating", word="terminating", tone="idle")
    if is_ready(pod):
        return STATES["ready"]
    if pod["spec"].get("nodeName"):
        return State("not-ready", word="not ready", tone="busy")
    return State("not-ready", word="Pending", tone="busy")
