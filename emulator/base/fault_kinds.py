"""The table of fault kinds.

The command line, the Python API, schedules, the fault search, the map and lessons read it.  A kind
is what users ask for; ``cluster/faults`` translates it into the values of ``net/faults.py``.
``podwire --help`` imports this module, so it imports nothing of ours.
"""

from __future__ import annotations

from typing import Any, Final, Literal, NamedTuple

# What a fault applies to, which determines its arguments and how it is injected:
#   link        the packets between one or two sides; its settings are those of an ``Impairment``
#   process     a machine, a program or pods
#   incident    the kernels of nodes
#   action      the connections between one or two sides
#   disruption  pods, which are replaced through the API server.  kubectl has its subcommand, and
#               ``chaos()`` injects it only if ``faults=`` names it
Shape = Literal["link", "process", "incident", "action", "disruption"]


class Draw(NamedTuple):
    """A form in which ``chaos()`` injects a kind; ``faults=`` takes its name or its alias."""

    name: str
    # Relative to the other weights.
    weight: int
    # An option, which gets one of the values at random.
    option: str = ""
    values: tuple[Any, ...] = ()
    # Whether shrinking tries the earlier values.
    shrinks: bool = False
    alias: str = ""


class FaultKind(NamedTuple):
    """``name`` is that of the subcommand, of the method of ``Cluster`` and of a schedule's key."""

    name: str
    shape: Shape
    # The line in ``podwire --help``; without one, it has no subcommand.
    summary: str = ""
    # The options that a schedule accepts, and the values of settings that are not given.
    options: tuple[str, ...] = ()
    defaults: tuple[tuple[str, Any], ...] = ()
    # The text of its button on the map; without one, the map does not offer it.
    label: str = ""
    # Without any, ``chaos()`` does not inject it.  An incident cannot be drawn.
    draws: tuple[Draw, ...] = ()
    # The kind, without options, that shrinking tries in its place.
    simpler: str = ""
    # For a process: it stops responding; it also loses its state; it must be a whole machine.
    stops: bool = False
    kills: bool = False
    machines_only: bool = False
    # False if it happens once, and needs no healing.
    lasts: bool = True
    # For an action: the noun for what it counts.
    unit: str = ""

    def __str__(self) -> str:
        return self.name

    @property
    def has_sides(self) -> bool:
        """True if it takes one or two lists of names, instead of one name."""
        return self.shape in ("link", "action")


_IMPAIRMENTS: Final = ("loss", "delay", "jitter", "rate", "duplicate", "reorder", "corrupt")

# The order and the draws determine the schedule of each seed.
_TABLE: Final = (
    FaultKind(
        "cut",
        "link",
        "partition nodes, clients or pods, or drop a percentage of their packets",
        options=("one_way", "namespace", "loss"),
        defaults=(("loss", 100),),
        label="Partition",
        draws=(Draw("cut", 4, alias="partition"), Draw("one_way", 3, "one_way", alias="one-way")),
        simpler="cut",
    ),
    FaultKind(
        "impair",
        "link",
        "add latency, loss, a rate limit or other impairments to a link",
        options=(*_IMPAIRMENTS, "port", "mtu", "one_way", "namespace"),
        draws=(
            Draw("loss", 1, "loss", (10, 30, 50, 80), alias="impair"),
            Draw("delay", 2, "delay", ("20ms", "100ms", "300ms", "1s", "3s"), True, alias="impair"),
        ),
        simpler="cut",
    ),
    FaultKind(
        "crash",
        "process",
        "kill nodes, programs or pods: they lose their connections and stay down until healed",
        options=("namespace", "one"),
        label="Crash",
        draws=(Draw("crash", 2),),
        stops=True,
        kills=True,
    ),
    FaultKind(
        "poweroff",
        "process",
        "power off nodes: they stop responding, and stay down until healed",
        label="Power off",
        draws=(Draw("poweroff", 2),),
        simpler="crash",
        stops=True,
        kills=True,
        machines_only=True,
    ),
    FaultKind(
        "hang",
        "process",
        "freeze nodes, programs or pods: they stop responding, and resume when healed",
        options=("namespace", "one"),
        label="Hang",
        draws=(Draw("hang", 3, alias="freeze"),),
        stops=True,
    ),
    FaultKind(
        "slow",
        "process",
        "delay the responses of nodes, programs or pods until they are healed",
        options=("delay", "namespace", "one"),
        defaults=(("delay", "500ms"),),
    ),
    FaultKind(
        "incident",
        "incident",
        "give nodes a well-known kernel bug, such as the 5-second DNS lookup race",
        options=("nodes", "probability"),
        defaults=(("probability", 100),),
    ),
    FaultKind(
        "reset",
        "action",
        "reset the established TCP connections of pods or nodes",
        options=("namespace", "silent"),
        draws=(Draw("reset", 1),),
        lasts=False,
        unit="connection",
    ),
    FaultKind(
        "delete_pod",
        "disruption",
        options=("namespace",),
        draws=(Draw("delete_pod", 2, alias="delete"),),
        lasts=False,
    ),
    FaultKind(
        "rollout_restart",
        "disruption",
        options=("namespace",),
        draws=(Draw("rollout_restart", 2, alias="rollout"),),
        simpler="delete_pod",
        lasts=False,
    ),
    FaultKind("drain", "disruption", draws=(Draw("drain", 2),), machines_only=True),
)
KINDS: Final = {kind.name: kind for kind in _TABLE}
SUBCOMMANDS: Final = {kind.name: kind for kind in _TABLE if kind.summary}


def names_of(*shapes: Shape) -> list[str]:
    """Return the names of the kinds that have one of these shapes."""
    return [kind.name for kind in _TABLE if kind.shape in shapes]
