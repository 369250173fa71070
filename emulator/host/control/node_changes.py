"""The journal's record of a change on a machine, as ``NodeState.history`` has it."""

from __future__ import annotations

from typing import NamedTuple, TypedDict


class KernelEffect(TypedDict):
    """One thing in a network namespace that a command has added, removed or changed."""

    # "device", "address", "route", "ip-rule", "neighbour", "fdb", "rule", "set", "sysctl", "qdisc";
    # outside the kernel, "daemon" and "file".
    kind: str
    # 4 or 6; 0 if it concerns both IP versions.
    version: int
    # The device, prefix, address, chain (as "filter/FORWARD"), set or sysctl.
    subject: str
    # The device that it belongs to, or "".
    device: str
    # As the tool that shows it prints it; "" before an addition and after a removal.
    before: str
    after: str
    # The namespace, if it is not that of the command, as for the other end of a veth; else "".
    netns: str


class NodeChange(TypedDict):
    """A command that has changed a machine or one of its pods."""

    # The Unix time at which the command ended.
    time: float
    # "kernel", "daemon" (stopped, started or told something), or "file" (such as resolv.conf).
    kind: str
    # The name of the network namespace, as in ``NamespaceState``, and its pod as "namespace/name".
    netns: str
    pod: str
    # The unit that it concerns, or "".
    daemon: str
    command: list[str]
    # The job or container that ran it, as ``ps`` shows it there; 0 if it ran in the foreground.
    pid: int
    # Whether it is still running; None unless it is a job of the machine's own shell.
    is_job_running: bool | None
    effects: list[KernelEffect]
    # False if nothing is left of it, because a daemon or a later command has restored the state.
    is_in_effect: bool
    # The commands for the machine's shell that take back what is left of it; [] if there are none.
    undo: list[list[str]]


class ChangeKey(NamedTuple):
    """Identifies a ``NodeChange`` in a cluster."""

    node: str
    time: float
    netns: str
    command: tuple[str, ...]


class Deletion(NamedTuple):
    """A command that deletes a route, ip rule, address or iptables rule in a namespace.

    It can also add a route or an ip rule that excepts a prefix from another one.
    """

    node: str
    netns: str
    command: tuple[str, ...]


class NodeJournal(TypedDict):
    """A machine's changes, oldest first; ``now`` is its own Unix time."""

    now: float
    changes: list[NodeChange]


class DroppedPacket(NamedTuple):
    """A packet as an iptables rule in the namespace ``netns`` has seen it."""

    netns: str
    protocol: str
    source: str
    destination: str
    source_port: int
    destination_port: int
    # "" if it was sent from this namespace.
    in_device: str
    is_reply: bool
