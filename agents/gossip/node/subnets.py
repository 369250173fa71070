"""A node's pod subnets: allocated on demand, released when empty, or ceded to other nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.cni.errors import CniError
from podwire.agents.gossip.core.subnets import KEEP_EMPTY_S, Known, SubnetPlan
from podwire.agents.gossip.node.reservations import read_subnets
from podwire.emulator.base.files.kept_file import KeptFile

if TYPE_CHECKING:
    import logging
    import random
    from collections.abc import Callable, Iterable
    from pathlib import Path

    from podwire.agents.gossip.node.families import Dataplanes
    from podwire.agents.gossip.node.pods import RoutedPods
    from podwire.emulator.net.addr import Prefix

# How long status reports that pods had to move.
REPORT_MOVES_S: Final = 300.0
# After this many choices that another node made at the same moment, gossip settles the conflict.
MAX_CLAIMS: Final = 16


class OwnSubnets:
    """The subnets of one node.

    ``known`` returns those of others, ``announce`` advertises a change, and ``renew_pods``
    makes the kubelet give pods new sandboxes.  ``reserved`` returns those that others have outside
    gossip; see ``reservations``.
    """

    def __init__(
        self,
        plan: SubnetPlan,
        path: Path,
        pods: RoutedPods,
        dataplane: Dataplanes,
        *,
        rng: random.Random,
        log: logging.Logger,
        known: Callable[[], Known],
        announce: Callable[[tuple[Prefix, ...]], None],
        renew_pods: Callable[[Iterable[str]], None],
        reserved: Callable[[], frozenset[Prefix]] = frozenset,
    ) -> None:
        self._reserved = reserved
        self._plan = plan
        self._file = KeptFile(path, log)
        self._pods = pods
        self._dataplane = dataplane
        self._rng = rng
        self._log = log
        self._known = known
        self._announce = announce
        self._renew_pods = renew_pods
        # Since when the subnets that can be released have had no pods.
        self._empty: dict[Prefix, float] = {}
        # What happened to pods, and until when status reports it.
        self._moves: dict[str, float] = {}
        # Why a subnet that another node has too was not left.
        self._stuck = ""
        # The subnet that this node should have left, but is its only one.
        self._shared: Prefix | None = None
        pods.take_subnet = self._take
        pods.check_subnets = self._check

    @property
    def current(self) -> tuple[Prefix, ...]:
        """The subnets of this node; none before ``start``."""
        return self._pods.subnets

    def remembered(self) -> tuple[Prefix, ...]:
        """The subnets from before a restart."""
        return tuple(filter(self._plan.accepts, read_subnets(self._file.path)))

    def start(self, now: float, *, is_planned: bool = False) -> None:
        """Take the subnet from before a restart, or a free one.

        No pods run yet, so a subnet that another node has taken since is left to it.  A node that
        ``is_planned`` starts with the cluster, which expects it to take the first of its share.
        """
        known = self._known()
        before = self.remembered()
        free = [subnet for subnet in before if subnet not in known.taken]
        for subnet in before:
            if subnet not in free:
                text = f"{subnet}, this node's previous subnet, now belongs to another node"
                self._log.warning("%s", text)
                self._moves[text] = now + REPORT_MOVES_S
        if not free:
            first = self._plan.first
            is_free = is_planned and first not in known.taken
            chosen = first if is_free else self._choose(known)
            free = [chosen or first]
        self._set((free[0],))

    def _choose(self, known: Known) -> Prefix | None:
        """Return a free subnet, or None.

        A node stores its choice and then reads those of the others again.  Of
        two nodes that choose together, at least one notices; a lock could be held by a frozen node.
        """
        reserved = known.reserved | self._reserved()
        planned = self._plan.firsts_of_others()
        for _ in range(MAX_CLAIMS):
            others = Known(known.taken, reserved, planned)
            subnet = self._plan.choose(self.current, others, self._rng)
            if subnet is None or subnet in reserved:
                break
            self._store((*self.current, subnet))
            reserved = known.reserved | self._reserved()
            if subnet not in reserved:
                break
        return subnet

    def _set(self, subnets: tuple[Prefix, ...]) -> None:
        """Use these subnets; raises UsageError if they are too many to advertise."""
        self._announce(subnets)
        self._pods.subnets = subnets
        self._shared = None
        self._dataplane.set_subnets(subnets)
        self._store(subnets)

    def _store(self, subnets: tuple[Prefix, ...]) -> None:
        self._file.write("".join(f"{subnet}\n" for subnet in subnets))

    def _take(self) -> None:
        """Take one more, as all are full; raises CniError if that is impossible."""
        subnet = self._choose(self._known())
        if subnet is None:
            raise CniError(
                f"no IP addresses available: all {self._plan.total} subnets of "
                f"{self._plan.pod_cidr} are in use; use a shorter network.podCIDR"
            )
        self._set((*self.current, subnet))
        self._log.info("this node's subnets are full: also claiming %s", subnet)

    def _check(self) -> None:
        """Raise CniError while a new pod would get an address from another node's subnet."""
        if self._shared is not None and self._shared in self._known().taken:
            raise CniError(
                f"no IP addresses available: another node owns {self._shared}, and all "
                f"{self._plan.total} subnets of {self._plan.pod_cidr} are in use; use a shorter "
                "network.podCIDR"
            )

    def give_back(self, now: float, *, is_scarce: bool = False) -> None:
        """Release the subnets that have had no pods for a while, but keep at least one.

        The first has the tunnel's address and is the Node's ``podCIDR``, so it is released only if
        ``is_scarce`` reports that nodes share a subnet.
        """
        used = {subnet for subnet in self.current if self._pods.sandboxes_in(subnet)}
        releasable = self.current if is_scarce and used else self.current[1:]
        empty = [subnet for subnet in releasable if subnet not in used]
        self._empty = {subnet: self._empty.get(subnet, now) for subnet in empty}
        returned = [s for s, since in self._empty.items() if now - since >= KEEP_EMPTY_S]
        if returned:
            self._set(tuple(subnet for subnet in self.current if subnet not in returned))
            for subnet in returned:
                self._log.info("%s has no pods left and was released", subnet)

    def leave(self, subnet: Prefix, owner: str, now: float) -> None:
        """Leave a subnet to another node that has it too; its pods get addresses elsewhere."""
        kept = tuple(other for other in self.current if other != subnet)
        if len(kept) == len(self.current):
            return
        new = None
        if not kept:
            new = self._choose(self._known())
            if new is None:
                self._shared = subnet
                text = f"{owner} also has {subnet}, and no other subnet is free"
                # This is tried again with each change of any member.
                if text != self._stuck:
                    self._stuck = text
                    self._log.error("%s: some addresses are used by two pods", text)
                return
            kept = (new,)
        moved = self._pods.sandboxes_in(subnet)
        self._set(kept)
        text = f"{owner} also claimed {subnet} and keeps it"
        if new is not None:
            text += f"; this node now has {new}"
        if moved:
            if new is None and len({*kept, *self._known().taken}) >= self._plan.total:
                text += f"; no subnet is free, and pods lost their addresses: {len(moved)}"
            else:
                text += f"; pods that got new addresses: {len(moved)}"
            self._moves[text] = now + REPORT_MOVES_S
            self._renew_pods(moved)
        self._log.warning("%s", text)

    def moves(self, now: float) -> list[str]:
        """Which pods had to move in the last minutes."""
        self._moves = {text: until for text, until in self._moves.items() if until > now}
        return [*self._moves]
