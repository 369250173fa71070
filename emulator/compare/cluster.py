"""What the story needs of a cluster, whether it runs in virtual time or as processes."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

from podwire.emulator.net.faults import Impairment, LinkFault, machines

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence


class Pod(NamedTuple):
    """A pod, by its node and address."""

    node: str
    ip: str


class Traffic(NamedTuple):
    """What a machine has sent for its pod network, without the packets of pods."""

    octets: int
    packets: int


class Cluster(Protocol):
    """A cluster of ``nodes``; the last one is down when the story begins."""

    nodes: Sequence[str]

    def now(self) -> float:
        """Seconds since some moment."""

    async def sleep(self, seconds: float) -> None:
        """Let time pass."""

    async def start(self, node: str) -> None:
        """Start a node that is down; returns when it can have pods."""

    async def crash(self, node: str) -> None:
        """Kill a node's programs: its connections are reset, then it is silent."""

    async def power_off(self, node: str) -> None:
        """Let a node fall silent."""

    async def cut(self, one: str, other: str) -> None:
        """Break the link between two nodes."""

    async def heal(self) -> None:
        """Mend all links."""

    async def add_pod(self, node: str) -> Pod:
        """Start a pod."""

    async def remove_pod(self, pod: Pod) -> None:
        """Delete a pod."""

    async def announces(self, pod: Pod) -> bool:
        """True if a node tells others of a block of addresses that a former pod of it was in."""

    async def withdraw(self, pod: Pod) -> bool:
        """Take the block or subnet of a former pod from its node; False if only the node can."""

    async def ping(self, source: Pod, ip: str, timeout_s: float) -> bool:
        """True if an echo request from a pod is answered in time.

        For a ``source`` without an address the node itself sends it.
        """

    async def has_way(self, node: str, pod: Pod) -> bool:
        """True if a node sends packets for a pod towards the pod's node."""

    async def traffic(self) -> Mapping[str, Traffic]:
        """What each machine has sent since it was started, etcd's included if it has one.

        Only those count that are up while nothing has failed.
        """


def loss_everywhere(nodes: Sequence[str], percent: float) -> tuple[LinkFault, ...]:
    """Return the faults that drop this share of the packets on each link of these nodes."""
    group, loss = machines(*nodes), Impairment(percent)
    return LinkFault(group, group, loss), LinkFault(group, (), loss)
