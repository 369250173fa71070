"""flannel's algorithm to choose a node's subnet (pkg/subnet/etcd/local_manager.go).

No server assigns subnets.  Each node lists the leases in etcd, chooses a subnet, and tries to write
that subnet's key.  This module only chooses, without I/O.  ``node/registry.py`` has the
transactions, and ``node/daemon.py`` moves the node through the states.

States
------

::

    waiting   -> acquiring   etcd has a valid network configuration.
    acquiring -> acquiring   Another node wrote the key first: list and choose again.
    acquiring -> leased      The write succeeded: program the kernel, and write subnet.env.
    leased    -> leased      Renewal, by default an hour before the lease's 24 hours end.
    leased    -> revoked     The key has expired, was deleted, or names another node.
    revoked   -> waiting     flanneld exits and is restarted; flannel 0.7 starts over by itself.

The choice
----------

Running pods have addresses from the node's subnet, so the node keeps that subnet if it can.  It
takes the first of these that fits the network configuration:

1. A lease with the node's public address.  One that no longer fits is deleted.
2. The lease of the subnet in subnet.env, if it has a former address of the node.
3. The subnet in subnet.env, if no lease overlaps it.
4. A random one of the first free subnets.  If all nodes chose the very first, only one of those
   that start together would succeed in each round.

With ``--kube-subnet-mgr``, the control plane has assigned the subnet, as the Node's ``podCIDR``.
The lease then only announces it, and replaces any lease that overlaps it.

Invariants
----------

- In etcd, a subnet has at most one owner.  The list may be outdated, so the write ensures this: it
  creates a key only if there is none.  A dual-stack key names two subnets, and also claims each.
- A retry is safe.  If a write succeeded but its response was lost, rule 1 finds that lease.
- Stopping flanneld does not release its lease, so other nodes keep their routes during a restart.

A node learns of a revocation only from etcd.  If it is partitioned for longer than its lease, it
still uses a subnet that another node may acquire.

Deliberate deviations from flannel
----------------------------------

- If another node is faster, it retries up to ``RACE_RETRIES`` times; flannel checks for an error
  that its own registry never returns, and exits instead.  Each retry chooses among more subnets,
  so that thousands of nodes can start together.
- A reservation (a key without an etcd lease) stays one when its node reuses it; flannel gives it a
  24 h lease.
- Reusing and renewing a lease are conditional on the key's revision, while flannel writes without a
  condition: so a node whose lease has expired cannot overwrite that of the subnet's new node.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import ExhaustedError
from podwire.emulator.base.values import value_class
from podwire.emulator.net.addr import Prefix, format_ip

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

    from podwire.agents.flannel.core.config import NetworkConfig
    from podwire.agents.flannel.core.lease import Lease

# flannel's raceRetries.
RACE_RETRIES: Final = 10
# flannel chooses one of the first 100 free subnets.
MAX_CANDIDATES: Final = 100
# The factor by which that number grows after each lost race.
WIDENING: Final = 8


@value_class
class Reuse:
    """Reuse the node's own lease; a reservation stays without an etcd lease."""

    lease: Lease


@value_class
class Create:
    """Create a lease, on the condition that its key does not exist."""

    subnet: Prefix
    ipv6: Prefix | None = None


@value_class
class Decision:
    """Leases to delete first, then the action; ``notes`` are flannel's log messages."""

    action: Reuse | Create
    delete: tuple[Lease, ...] = ()
    notes: tuple[str, ...] = ()


class SubnetLeaser:
    """Chooses the subnets of one node, each family's independently."""

    def __init__(
        self,
        config: NetworkConfig,
        public_ip: int,
        *,
        previous: Prefix | None,
        rng: random.Random,
        former_ips: frozenset[int] = frozenset(),
        previous6: Prefix | None = None,
        assigned: Sequence[Prefix] = (),
    ) -> None:
        """``previous`` and ``previous6`` are the subnets of an existing subnet.env, or None.

        The node keeps them if their lease names one of ``former_ips``.  In the IP families of
        ``assigned``, it accepts only those subnets.
        """
        self._assigned = {each.version: each for each in assigned}
        self._former_ips = former_ips
        self._config = config
        self._public_ip = public_ip
        self._previous = {4: previous, 6: previous6}
        self._rng = rng
        self._candidates = MAX_CANDIDATES

    def lost_race(self) -> None:
        """Record that another node has leased the proposed subnet first."""
        self._candidates *= WIDENING

    def propose(self, leases: Sequence[Lease]) -> Decision:
        """Decide from the current leases in etcd; ExhaustedError if no subnet is free."""
        own_text = format_ip(self._public_ip)
        delete: list[Lease] = []
        notes: list[str] = []
        former = next(filter(self._is_former, leases), None)
        for lease in leases:
            if lease.attrs.public_ip != self._public_ip:
                continue
            # Another node with the same address renews it; only a reservation takes precedence.
            if former not in (None, lease) and lease.etcd_lease:
                continue
            if self._is_compatible(lease):
                notes.append(
                    f"Found lease (ip: {lease.subnet} ipv6: {lease.ipv6 or '::/0'})"
                    f" for current IP ({own_text}), reusing"
                )
                return Decision(Reuse(lease), tuple(delete), tuple(notes))
            notes.append(
                f"Found lease ({lease.subnet}) for current IP ({own_text})"
                " but not compatible with current config, deleting"
            )
            delete.append(lease)
        if former is not None:
            notes.append(f"Found previously leased subnet ({former.subnet}), reusing")
            return Decision(Reuse(former), tuple(delete), tuple(notes))
        for lease in leases:
            if lease not in delete and self._overlaps_assigned(lease):
                notes.append(f"Found lease ({lease.subnet}) that overlaps the PodCIDR, deleting")
                delete.append(lease)
        kept = [lease for lease in leases if lease not in delete]
        subnet = self._choose(self._config, [lease.subnet for lease in kept], notes)
        ipv6 = None
        if (config6 := self._config.ipv6) is not None:
            ipv6 = self._choose(config6, [lease.ipv6 for lease in kept if lease.ipv6], notes)
        return Decision(Create(subnet, ipv6), tuple(delete), tuple(notes))

    def _is_former(self, lease: Lease) -> bool:
        """Return whether the node has held a lease before flanneld restarted, and can keep it."""
        previous = [*filter(None, self._previous.values())]
        is_previous = lease.subnet in previous or lease.ipv6 in previous
        is_own = is_previous and lease.attrs.public_ip in self._former_ips
        return is_own and self._is_compatible(lease)

    def _is_compatible(self, lease: Lease) -> bool:
        config = self._config
        if config.ipv6 is None or lease.ipv6 is None:
            return config.ipv6 is None and lease.ipv6 is None and self._fits(config, lease.subnet)
        return self._fits(config, lease.subnet) and self._fits(config.ipv6, lease.ipv6)

    def _fits(self, config: NetworkConfig, subnet: Prefix) -> bool:
        assigned = self._assigned.get(subnet.version)
        return config.is_compatible(subnet) if assigned is None else subnet == assigned

    def _overlaps_assigned(self, lease: Lease) -> bool:
        subnets = [*filter(None, lease.key)]
        return any(own.overlaps(each) for own in self._assigned.values() for each in subnets)

    def _choose(self, config: NetworkConfig, held: list[Prefix], notes: list[str]) -> Prefix:
        if (assigned := self._assigned.get(config.network.version)) is not None:
            return assigned
        return self._previous_subnet(config, held, notes) or self._allocate(config, held, notes)

    def _previous_subnet(
        self, config: NetworkConfig, held: list[Prefix], notes: list[str]
    ) -> Prefix | None:
        previous = self._previous[config.network.version]
        if previous is None or any(previous.overlaps(other) for other in held):
            return None
        if not config.is_compatible(previous):
            notes.append(
                f"Found previously leased subnet ({previous}) that is not compatible with"
                " the Etcd network config, ignoring"
            )
            return None
        notes.append(f"Found previously leased subnet ({previous}), reusing")
        return previous

    def _allocate(self, config: NetworkConfig, held: list[Prefix], notes: list[str]) -> Prefix:
        kind = "subnet" if config.network.version == 4 else "ipv6 subnet"
        notes.append(
            f"Picking {kind} in range {format_ip(config.subnet_min)}"
            f" ... {format_ip(config.subnet_max)}"
        )
        taken = {subnet.network for subnet in held if subnet.length == config.subnet_len}
        others = [subnet for subnet in held if subnet.length != config.subnet_len]
        free: list[Prefix] = []
        for network in range(config.subnet_min, config.subnet_max + 1, config.subnet_size):
            if network in taken:
                continue
            candidate = Prefix(network, config.subnet_len)
            if any(candidate.overlaps(other) for other in others):
                continue
            free.append(candidate)
            if len(free) == self._candidates:
                break
        if not free:
            raise ExhaustedError(
                f"out of subnets: every /{config.subnet_len} from {format_ip(config.subnet_min)} "
                f"to {format_ip(config.subnet_max)} is leased; widen Network or raise SubnetLen "
                "in the network config, or delete the leases of removed nodes"
            )
        return free[self._rng.randrange(len(free))]
