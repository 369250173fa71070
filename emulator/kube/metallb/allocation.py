"""Chooses the addresses of a LoadBalancer Service, by MetalLB's rules.

A Service gets one address for each of its IP families, all from the same pool.
The cluster file's pool is the fallback for Services to which no IPAddressPool assigns addresses.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.meta import annotations_of, key_of, labels_of, service_versions
from podwire.emulator.kube.metallb.model import DEFAULT_POOL, selects
from podwire.emulator.net.addr import format_ip, ip_version, parse_address

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.metallb.model import Config, Labels, Pool

PREFIXES: Final = ("metallb.io/", "metallb.universe.tf/")
# The annotations that a user sets, below either prefix.
REQUESTS: Final = ("address-pool", "loadBalancerIPs", "allow-shared-ip")
FROM_POOL: Final = "metallb.io/ip-allocated-from-pool"
# On a Service with an address of the cluster file's pool: why MetalLB would leave it pending.
FALLBACK_REASON: Final = "podwire.dev/fallback-reason"
# An explanation names at most this many pools, so that it fits into an Event.
MAX_POOLS_EXPLAINED: Final = 4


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

    def choose(self, current: Sequence[str]) -> tuple[str, ...]:
        """Return the Service's addresses, in the order of its families; raises AllocationError.

        Those in ``current`` stay if they may.
        """
        if wanted := self._requested():
            if problem := self.problem(wanted):
                raise AllocationError(problem)
            for address in wanted:
                if address not in current and self.is_machine(address):
                    raise AllocationError(f"{address} is already in use")
            return wanted
        kept = self._in_order(current)
        if kept and not self.problem(kept):
            pool = self.config.pool_of(parse_address(kept[0]))
            if pool is not None and (completed := self._complete(pool, kept)):
                return completed
        pools, versions = self._candidates(), service_versions(self.service)
        offers = []
        for pool in pools:
            if len(offer := self._complete(pool, ())) == len(versions):
                return offer
            offers += [offer] if offer else []
        if offers:
            return min(offers, key=lambda offer: _version(offer[0]) != versions[0])
        if [pool.name for pool in pools] == [DEFAULT_POOL]:
            short = [each for each in versions if not self._free(pools[0], each)]
            raise AllocationError(f"no free address in {_default_ranges(pools[0], short)}")
        names = ", ".join(pool.name for pool in pools)
        raise AllocationError(f"no available IPs in pool {names}" if names else "no available IPs")

    def problem(self, addresses: Sequence[str]) -> str:
        """Return why the Service cannot have these addresses together, or ""."""
        pools = [self.config.pool_of(parse_address(each)) for each in addresses]
        pool = pools[0]
        if None in pools and self.config.pools and not self.has_own_pools:
            outside = addresses[pools.index(None)]
            ranges = _default_ranges(self.config.pools[0], [_version(outside)])
            return f"{outside} is not in {ranges}"
        if pool is None or pools[-1] is not pool:
            return f"{quoted(addresses)} is not allowed in config"
        if not self._admits(pool):
            return f"pool {pool.name} not compatible for ip assignment"
        if (name := self._requested_pool()) and name != pool.name:
            return f"{quoted(addresses)} is not compatible with requested address pool {name}"
        if pool.name == DEFAULT_POOL and not any(self._requests()) and not name:
            first = self._candidates()[0]
            if first is not pool:
                return f"pool {first.name} replaces the cluster file's {DEFAULT_POOL}"
        return next(filter(None, map(self._conflict, addresses)), "")

    def fallback_reason(self) -> str:
        """Return why no IPAddressPool serves a Service that has the cluster file's pool.

        Return "" if the cluster has no IPAddressPool.
        """
        if not self.has_own_pools:
            return ""
        if name := self._requested_pool():
            return f"it requests the pool {name}, which is not an IPAddressPool"
        if wanted := self._requested():
            return f"it requests {' and '.join(wanted)}, which no IPAddressPool contains"
        own = [pool for pool in self.config.pools if pool.name != DEFAULT_POOL]
        reasons = [f"pool {pool.name} {self._why_skipped(pool)}" for pool in own]
        if len(own) > MAX_POOLS_EXPLAINED:
            reasons[MAX_POOLS_EXPLAINED:] = ["no other pool matches"]
        return "; ".join(reasons)

    def _why_skipped(self, pool: Pool) -> str:
        """Return why a pool does not assign addresses to the Service automatically, or ""."""
        versions = {ip_version(each.first) for each in pool.ranges}
        if not self._suffices(versions):
            return f"has no IPv{min({*service_versions(self.service)} - versions)} addresses"
        if not self._admits(pool):
            return "has a serviceAllocation that does not select the Service"
        return "" if pool.auto_assign else "has autoAssign: false"

    def _in_order(self, addresses: Iterable[str]) -> tuple[str, ...]:
        """Return the first address of each of the Service's families."""
        found = {_version(each): each for each in reversed([*addresses])}
        return tuple(found[each] for each in service_versions(self.service) if each in found)

    def _suffices(self, versions: set[int]) -> bool:
        """Return whether addresses of these IP versions satisfy the Service's policy."""
        is_lenient = self.service["spec"].get("ipFamilyPolicy") == "PreferDualStack"
        found = (each in versions for each in service_versions(self.service))
        return any(found) if is_lenient else all(found)

    def _complete(self, pool: Pool, kept: tuple[str, ...]) -> tuple[str, ...]:
        """Add a free address for each missing family; return nothing if too few are left."""
        missing = {*service_versions(self.service)} - {*map(_version, kept)}
        found = (*kept, *filter(None, (self._free(pool, each) for each in missing)))
        return self._in_order(found) if self._suffices({*map(_version, found)}) else ()

    def _free(self, pool: Pool, version: int) -> str:
        found = map(format_ip, self._addresses(pool, version))
        return next((x for x in found if not self.is_machine(x) and not self._conflict(x)), "")

    def _requests(self) -> tuple[str, str]:
        spec = self.service["spec"]
        return annotation(self.service, "loadBalancerIPs"), spec.get("loadBalancerIP") or ""

    def _requested(self) -> tuple[str, ...]:
        annotated, in_spec = self._requests()
        if annotated and in_spec and self.has_own_pools:
            raise AllocationError(
                "service can not have both metallb.io/loadBalancerIPs and svc.Spec.LoadBalancerIP"
            )
        if not (text := annotated or in_spec):
            return ()
        parts = text.split(",") if annotated else [text]
        try:
            wanted = [format_ip(parse_address(each.strip())) for each in parts]
        except UsageError as error:
            raise AllocationError(str(error)) from None
        if sorted(map(_version, wanted)) != sorted(service_versions(self.service)):
            raise AllocationError(
                f"requested loadBalancer IP(s) {quoted(wanted)} does not match the ipFamily of "
                "the service"
            )
        return self._in_order(wanted)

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
        own = [pool for pool in pools if pool.name != DEFAULT_POOL and not self._why_skipped(pool)]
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

    def _addresses(self, pool: Pool, version: int) -> Iterator[int]:
        # IPAddressPools take addresses from the cluster file's pool, perhaps 2**64 of them.
        others = [each for other in self.config.pools if other is not pool for each in other.ranges]
        taken = others if pool.name == DEFAULT_POOL else []
        for first, last, _ in pool.ranges:
            if ip_version(first) != version:
                continue
            numbers = range(first, last + 1)
            if pool.name == DEFAULT_POOL:
                # It is usually the end of a subnet, whose last address is for broadcasts.
                numbers = numbers[1:-1] or numbers[:1]
            ip = numbers.start
            while ip < numbers.stop:
                if self.config.pool_of(ip) is pool:
                    yield ip
                ip = max((x.last for x in taken if x.first <= ip <= x.last), default=ip) + 1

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


def quoted(addresses: Iterable[str]) -> str:
    """Format addresses as MetalLB's messages do."""
    return "[" + " ".join(f'"{each}"' for each in addresses) + "]"


def _version(address: str) -> int:
    return 6 if ":" in address else 4


def _default_ranges(pool: Pool, versions: Sequence[int]) -> str:
    """Name the ranges of the cluster file's pool that have these IP versions."""
    found = [each for each in pool.ranges if ip_version(each.first) in versions] or pool.ranges
    return f"{','.join(each.text for each in found)} ({DEFAULT_POOL})"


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
