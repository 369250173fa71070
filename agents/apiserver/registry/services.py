"""Allocates addresses and node ports of Services, and releases them if the write fails."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from podwire.agents.apiserver.registry.allocators import ip_pool, port_pool
from podwire.emulator.base.errors import ExhaustedError
from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import string_list
from podwire.emulator.kube.apimachinery.kinds.core.validation.services import (
    has_health_check,
    validate_service,
)
from podwire.emulator.kube.apimachinery.objects import (
    copy_json,
    dig,
    items,
    name_of,
    namespace_of,
    sub,
)
from podwire.emulator.kube.apimachinery.status import StatusError, internal, invalid
from podwire.emulator.kube.client.meta import service_versions
from podwire.emulator.net.addr import Prefix, address_or_none, format_ip, ip_version, parse_address

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterable

    from podwire.agents.apiserver.registry.allocators import Pool
    from podwire.emulator.kube.apimachinery.lifecycle import InvalidObjectError
    from podwire.emulator.kube.apimachinery.objects import Object

_WITH_PORTS = ("NodePort", "LoadBalancer")


def cluster_ips(obj: Object) -> list[int]:
    """The addresses of a Service; a headless one has none."""
    found = (address_or_none(text) for text in _named_ips(obj))
    return [ip for ip in found if ip is not None]


def _named_ips(obj: Object) -> list[str]:
    texts = items(obj, "spec", "clusterIPs") or [dig(obj, "spec", "clusterIP")]
    return [text for text in texts if text]


def _ports(obj: Object) -> list[int]:
    if dig(obj, "spec", "type") == "ExternalName":
        return []
    found = [p["nodePort"] for p in items(obj, "spec", "ports") if p.get("nodePort")]
    health = dig(obj, "spec", "healthCheckNodePort")
    return list(dict.fromkeys(found + ([health] if health else [])))


def _held(pool: Pool | None, value: int, owner: str) -> bool:
    """Allocate a value for an owner; returns False if it is out of range or has another owner."""
    if pool is None or value not in pool:
        return False
    return pool.owner(value) == owner or pool.reserve(value, owner)


class Reservation:
    """The allocations of one request; exactly one of ``keep`` and ``undo`` is called."""

    __slots__ = ("_addresses", "_new_ips", "_new_ports", "_old_ips", "_old_ports", "_warnings")

    def __init__(self, addresses: ServiceAddresses, warnings: list[str] | None) -> None:
        self._warnings = warnings
        self._addresses = addresses
        self._new_ips: list[int] = []
        self._new_ports: list[int] = []
        self._old_ips: list[int] = []
        self._old_ports: list[int] = []

    def reject(self, error: StatusError) -> None:
        """Raise an error that upstream's dry runs overlook; here they get it as a warning."""
        if self._warnings is None:
            raise error
        self._warnings.append(f"without a dry run this request fails: {error.message}")

    def took_ip(self, value: int) -> None:
        """Remember a new address."""
        self._new_ips.append(value)

    def took_port(self, value: int) -> None:
        """Remember a new port."""
        self._new_ports.append(value)

    def release_on_success(self, ips: Iterable[int], ports: Iterable[int]) -> None:
        """Remember what is free once the write has succeeded."""
        self._old_ips += ips
        self._old_ports += ports

    def keep(self) -> None:
        """The write succeeded."""
        self._addresses.free(self._old_ips, self._old_ports)

    def undo(self) -> None:
        """The write failed, or was a dry run."""
        self._addresses.free(self._new_ips, self._new_ports)


class ServiceAddresses:
    """The cluster's node ports, and its range of cluster IPs for each family."""

    def __init__(self, cidrs: str, ports: tuple[int, int], rng: random.Random) -> None:
        """``cidrs`` is one range, or two with a comma; the first is of the primary family."""
        prefixes = map(Prefix.parse_any, cidrs.split(","))
        self.cidrs = {prefix.version: str(prefix) for prefix in prefixes}
        self._range = ports
        self._ips = {version: ip_pool(cidr, rng) for version, cidr in self.cidrs.items()}
        self._ports = port_pool(*ports, rng)

    @property
    def first_ip(self) -> str:
        """The address of the ``kubernetes`` Service: the first of the primary range."""
        return format_ip(next(iter(self._ips.values())).first)

    def adopt(self, services: Iterable[Object]) -> list[str]:
        """Allocate the values of stored Services; returns messages about conflicts, for the log.

        This is repeated regularly: a write whose response was lost may have been applied after its
        addresses were released.
        """
        problems: list[str] = []
        for obj in services:
            owner = f"{namespace_of(obj)}/{name_of(obj)}"
            problems += [
                f"service {owner}: {format_ip(ip)} is out of range or already allocated"
                for ip in cluster_ips(obj)
                if not _held(self._ips.get(ip_version(ip)), ip, owner)
            ]
            problems += [
                f"service {owner}: node port {port} is out of range or already allocated"
                for port in _ports(obj)
                if not _held(self._ports, port, owner)
            ]
        return problems

    def free(self, ips: Iterable[int], ports: Iterable[int]) -> None:
        """Release values."""
        for ip in ips:
            for pool in self._ips.values():
                pool.free(ip)
        for port in ports:
            self._ports.free(port)

    def release(self, obj: Object) -> None:
        """Release the values of a deleted Service."""
        owner = f"{namespace_of(obj)}/{name_of(obj)}"
        self.free(
            [
                ip
                for ip in cluster_ips(obj)
                if any(x.owner(ip) == owner for x in self._ips.values())
            ],
            [port for port in _ports(obj) if self._ports.owner(port) == owner],
        )

    def reserve(
        self,
        new: Object,
        old: Object | None,
        is_taken: Callable[[int], bool] = lambda _: False,
        dry_run: list[str] | None = None,
    ) -> Reservation:
        """Allocate the values that ``new`` asks for or lacks, and set the missing ones.

        ``is_taken`` reports the addresses of objects other than Services.  ``dry_run`` takes the
        warnings of a dry run.  Raises StatusError 422 or 500 with nothing taken.
        """
        taken = Reservation(self, dry_run)
        try:
            self._reserve_ips(new, old, taken, is_taken)
            self._reserve_ports(new, old, taken)
            self._reserve_health_port(new, old, taken)
        except BaseException:
            taken.undo()
            raise
        kept_ips, kept_ports = cluster_ips(new), _ports(new)
        if old is not None:
            taken.release_on_success(
                [ip for ip in cluster_ips(old) if ip not in kept_ips],
                [port for port in _ports(old) if port not in kept_ports],
            )
        return taken

    def first_error(
        self, error: InvalidObjectError, is_taken: Callable[[int], bool], *, dry_run: bool
    ) -> StatusError:
        """The error for an invalid Service: upstream allocates before it validates."""
        trial, old = copy_json(error.new), error.old
        if old is not None and (had := _named_ips(old)):
            # A changed address is not allocated, but an added one is.
            trial["spec"]["clusterIPs"] = [*had, *_named_ips(trial)[len(had) :]]
        try:
            self.reserve(trial, old, is_taken, [] if dry_run else None).undo()
        except StatusError as first:
            return first
        if old is not None:
            return error
        more = [each for each in validate_service(trial) if each.field.endswith(".nodePort")]
        found = [*error.found, *(each for each in more if each not in error.found)]
        return invalid("Service", "", name_of(trial), found)

    def _invalid(self, obj: Object, field: str, value: Any, why: str) -> StatusError:
        return invalid("Service", "", name_of(obj), [fe.invalid(field, value, why)])

    def _reserve_ips(
        self, new: Object, old: Object | None, taken: Reservation, is_taken: Callable[[int], bool]
    ) -> None:
        spec = sub(new, "spec")
        if spec.get("type") == "ExternalName":
            for key in ("clusterIP", "clusterIPs"):
                spec.pop(key, None)
            return
        wanted = _named_ips(new)
        if wanted[:1] == ["None"]:
            spec["clusterIP"], spec["clusterIPs"] = "None", ["None"]
            return
        owner = f"{namespace_of(new)}/{name_of(new)}"
        missing = service_versions(new)[len(wanted) :]
        for text in wanted:
            if (value := parse_address(text)) in cluster_ips(old or {}):
                continue
            pool, shown = self._ips[ip_version(value)], fe.Text(string_list(wanted))
            if value not in pool:
                raise self._invalid(
                    new,
                    "spec.clusterIPs",
                    shown,
                    f"failed to allocate IP {text}: the provided IP ({text}) is not in the "
                    f"valid range. The range of valid IPs is {self.cidrs[ip_version(value)]}",
                )
            if is_taken(value) or not pool.reserve(value, owner):
                why = f"failed to allocate IP {text}: provided IP is already allocated"
                taken.reject(self._invalid(new, "spec.clusterIPs", shown, why))
            else:
                taken.took_ip(value)
        for version in missing:
            try:
                free = self._ips[version].allocate(owner, is_taken)
            except ExhaustedError as error:
                raise internal(f"failed to allocate a serviceIP: {error}") from None
            taken.took_ip(free)
            wanted.append(format_ip(free))
        spec["clusterIP"], spec["clusterIPs"] = wanted[0], wanted

    def _reserve_ports(self, new: Object, old: Object | None, taken: Reservation) -> None:
        spec = new["spec"]
        if spec.get("type") not in _WITH_PORTS:
            return
        is_automatic = (
            spec["type"] == "NodePort" or spec.get("allocateLoadBalancerNodePorts") is not False
        )
        ports = [
            (f"spec.ports[{i}].nodePort", port)
            for i, port in enumerate(items(spec, "ports"))
            if is_automatic or port.get("nodePort")
        ]
        if old is None:
            self._reserve_first_ports(new, ports, taken)
            return
        mine = set(_ports(old)) - {dig(old, "spec", "healthCheckNodePort")}
        for where, port in ports:
            if port.get("nodePort") and port["nodePort"] not in mine:
                mine.add(self._take_port(new, where, port["nodePort"], taken))
        for where, port in ports:
            port["nodePort"] = port.get("nodePort") or self._take_port(new, where, 0, taken)

    def _reserve_first_ports(
        self, new: Object, ports: list[tuple[str, Object]], taken: Reservation
    ) -> None:
        """In a new Service, ports with the same number share a node port unless they name two."""
        requested = {p.get("port"): p["nodePort"] for _, p in reversed(ports) if p.get("nodePort")}
        shared: dict[int | None, int] = {}
        # Those that were asked for come first, so that no random choice takes one of them.
        for where, port in sorted(ports, key=lambda each: each[1].get("port") not in requested):
            number = port.get("port")
            if number not in shared:
                shared[number] = self._take_port(new, where, requested.get(number, 0), taken)
            if port.setdefault("nodePort", shared[number]) != shared[number]:
                self._take_port(new, where, port["nodePort"], taken)

    def _take_port(self, new: Object, where: str, wanted: int, taken: Reservation) -> int:
        """Allocate the node port of a port; 0 asks for any."""
        return self._take(
            new, wanted, taken, "nodePort", lambda why: self._invalid(new, where, wanted, why)
        )

    def _take(
        self,
        new: Object,
        wanted: int,
        taken: Reservation,
        what: str,
        error: Callable[[str], StatusError],
    ) -> int:
        owner = f"{namespace_of(new)}/{name_of(new)}"
        if not wanted:
            try:
                wanted = self._ports.allocate(owner)
            except ExhaustedError as full:
                raise internal(f"failed to allocate a {what}: {full}") from None
        elif not self._ports.reserve(wanted, owner):
            raise error("provided port is already allocated")
        taken.took_port(wanted)
        if wanted not in self._ports:
            valid = "The range of valid ports is {}-{}".format(*self._range)
            taken.reject(error(f"provided port is not in the valid range. {valid}"))
        return wanted

    def _reserve_health_port(self, new: Object, old: Object | None, taken: Reservation) -> None:
        """The port at which load balancers ask nodes for endpoints of a policy Local."""
        spec, field, what = new["spec"], "healthCheckNodePort", "HealthCheck NodePort"
        wanted = spec.get(field) or 0
        # Validation keeps one that exists from changing.
        if has_health_check(spec) and not (wanted and dig(old, "spec", field)):
            text = f"failed to allocate requested {what} {wanted}"
            spec[field] = self._take(
                new, wanted, taken, what, lambda why: internal(f"{text}: {why}")
            )
