"""Chooses the address of a LoadBalancer Service, by MetalLB's rules.

The cluster file's pool is the fallback for Services to which no IPAddressPool assigns addresses.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.meta import annotations_of, key_of, labels_of
from podwire.emulator.kube.metallb.model import DEFAULT_POOL, selects
from podwire.emulator.net.addr import format_ip, ip_version, parse_ip

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.metallb.model import Config, Labels, Pool

PREFIXES: Final = ("metallb.io/", "metallb.universe.tf/")
# The annotations that a user sets, below either prefix.
REQUESTS: Final = ("address-pool", "loadBalancerIPs", "allow-shared-ip")
FROM_POOL: Final = "metallb.io/ip-allocated-from-pool"


class AllocationError(UsageError):
    """A Service cannot have an address."""


def annotation(service: Object, name: str) -> str:
    """Return the value of one of MetalLB's annotations, by its current or its older name."""
    found = annotations_of(service)
    return next((found[each + name] for each in PREFIXES if each + name in found), "").strip()


class Allocator(NamedTuple):
    """The state of a cluster, as one Service sees it.

    ``holders`` returns the other Services that have an address; ``is_machine`` tests whether a
    machine has it.
    """

    config: Config
    service: Object
    namespace_labels: Labels
    holders: Callable[[str], Sequence[Object]]
    is_machine: Callable[[str], bool]

    @property
    def has_own_pools(self) -> bool:
        """True if the cluster has an IPAddressPool."""
        return any(pool.name != DEFAULT_POOL for pool in self.config.pools)

    def choose(self, current: str) -> str:
        """Return ``current`` if it may stay, or else another address; raises AllocationError."""
        if wanted := self._requested():
            if problem := self.problem(wanted):
                raise AllocationError(problem)
            if wanted != current and self.is_machine(wanted):
                raise AllocationError(f"{wanted} is already in use")
            return wanted
        if current and not self.problem(current):
            return current
        pools = self._candidates()
        for pool in pools:
            for address in self._addresses(pool):
                if not self.is_machine(address) and not self._conflict(address):
                    return address
        if [pool.name for pool in pools] == [DEFAULT_POOL]:
            raise AllocationError(f"no free address in {pools[0].ranges[0].text} ({DEFAULT_POOL})")
        names = ", ".join(pool.name for pool in pools)
        raise AllocationError(f"no available IPs in pool {names}" if names else "no available IPs")

    def problem(self, address: str) -> str:
        """Return why the Service cannot have an address, or ""."""
        pool = self.config.pool_of(parse_ip(address))
        if pool is None:
            if self.config.pools and not self.has_own_pools:
                return f"{address} is not in {self.config.pools[0].ranges[0].text} ({DEFAULT_POOL})"
            return f'["{address}"] is not allowed in config'
        if not self._admits(pool):
            return f"pool {pool.name} not compatible for ip assignment"
        if (name := self._requested_pool()) and name != pool.name:
            return f'["{address}"] is not compatible with requested address pool {name}'
        if pool.name == DEFAULT_POOL and not any(self._requests()) and not name:
            first = self._candidates()[0]
            if first is not pool:
                return f"pool {first.name} replaces the cluster file's {DEFAULT_POOL}"
        return self._conflict(address)

    def _requests(self) -> tuple[str, str]:
        spec = self.service["spec"]
        return annotation(self.service, "loadBalancerIPs"), spec.get("loadBalancerIP") or ""

    def _requested(self) -> str:
        annotated, in_spec = self._requests()
        if annotated and in_spec and self.has_own_pools:
            raise AllocationError(
                "service can not have both metallb.io/loadBalancerIPs and svc.Spec.LoadBalancerIP"
            )
        if not (text := annotated or in_spec):
            return ""
        try:
            return format_ip(parse_ip(text))
        except UsageError as error:
            raise AllocationError(str(error)) from None

    def _requested_pool(self) -> str:
        """Without any IPAddressPool, the cluster file's pool stands for all names."""
        return annotation(self.service, "address-pool") if self.has_own_pools else ""

    def _candidates(self) -> list[Pool]:
        """Return the pools to try, in order."""
        pools = self.config.pools
        if name := self._requested_pool():
            named = [pool for pool in pools if pool.name == name]
            if not named:
                raise AllocationError(f'unknown pool "{name}"')
            if not self._admits(named[0]):
                raise AllocationError(f"pool {name} not compatible for ip assignment")
            return named
        own = [
            pool
            for pool in pools
            if pool.name != DEFAULT_POOL and pool.auto_assign and self._admits(pool)
            if any(ip_version(each.first) == 4 for each in pool.ranges)
        ]
        return sorted(own, key=_rank) or [pool for pool in pools if pool.name == DEFAULT_POOL]

    def _admits(self, pool: Pool) -> bool:
        if (reserved := pool.reservation) is None:
            return True
        if reserved.namespaces or reserved.namespace_selectors:
            is_named = self.service["metadata"].get("namespace") in reserved.namespaces
            selectors = reserved.namespace_selectors
            if not is_named and not (selectors and selects(selectors, self.namespace_labels)):
                return False
        return selects(reserved.service_selectors, labels_of(self.service))

    def _addresses(self, pool: Pool) -> Iterator[str]:
        for first, last, _ in pool.ranges:
            if ip_version(first) != 4:
                continue
            numbers = range(first, last + 1)
            if pool.name == DEFAULT_POOL:
                # It is usually the end of a subnet, whose last address is for broadcasts.
                numbers = numbers[1:-1] or numbers[:1]
            yield from (format_ip(ip) for ip in numbers if self.config.pool_of(ip) is pool)

    def _conflict(self, address: str) -> str:
        """Return why the Service cannot share an address with those that have it, or ""."""
        key = annotation(self.service, "allow-shared-ip")
        for other in self.holders(address):
            if not key:
                return f"{address} is already in use"
            if key != annotation(other, "allow-shared-ip"):
                why = "which has another sharing key"
            elif _backend(other) != _backend(self.service):
                why = "and externalTrafficPolicy Local requires the same policy and selector"
            elif ports := _ports(other) & _ports(self.service):
                why = f"which also has port {min(ports)}"
            else:
                continue
            return f"{address} is already in use by {key_of(other)}, {why}"
        return ""


def _rank(pool: Pool) -> tuple[bool, bool, int]:
    """Reserved pools come first, by their priority; 0 is the lowest."""
    priority = pool.reservation.priority if pool.reservation else 0
    return pool.reservation is None, priority <= 0, priority


def _backend(service: Object) -> object:
    spec = service["spec"]
    return spec.get("selector") or {} if spec.get("externalTrafficPolicy") == "Local" else None


def _ports(service: Object) -> set[str]:
    ports = service["spec"].get("ports") or ()
    return {f"{each.get('protocol', 'TCP')}/{each['port']}" for each in ports}


def size_of(pool: Pool, version: int) -> int:
    """Return the number of a pool's addresses of one IP version."""
    total = 0
    for first, last, _ in pool.ranges:
        if ip_version(first) == version:
            total += last - first + 1
            if pool.avoids_buggy and version == 4:
                total -= sum((last - end) // 256 - (first - 1 - end) // 256 for end in (0, 255))
    return total
