"""Gives Services of type LoadBalancer their addresses."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.loadbalancer.core import (
    CLOUD_EVENTS,
    METALLB_EVENTS,
    OWN_EVENTS,
    is_outside_pools,
    plan_address,
    plan_counters,
)
from podwire.agents.controllers.shared.balancer import BalancerConfig
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Patch
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.meta import key_of, labels_of, node_ips
from podwire.emulator.kube.client.resource import NAMESPACES, NODES, SERVICES
from podwire.emulator.kube.metallb.allocation import Allocator
from podwire.emulator.kube.metallb.kinds import POOLS
from podwire.emulator.net.addr import address_or_none

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object

BALANCED: Final = "balanced"
NODE_ADDRESS: Final = "node-address"


class LoadBalancerLoop:
    """One key is one Service; one at a time, so that two do not get the same address."""

    def __init__(self, context: ControllerContext) -> None:
        self._context = context
        self._queue = context.queue(self._reconcile)
        self._counting = context.queue(self._count, "pools")
        self._services = context.informer(SERVICES)
        self._services.add_index(BALANCED, addresses_of)
        self._nodes = context.informer(NODES)
        self._nodes.add_index(NODE_ADDRESS, node_ips)
        self._namespaces = context.informer(NAMESPACES)
        # The status patches that the informer has not seen yet, by Service.
        self._written: dict[str, Object] = {}
        # The problem that an event has reported, by Service.
        self._failed: dict[str, str] = {}
        self._config = BalancerConfig(context, self._config_changed)
        if (pools := self._config.informers.get(POOLS)) is not None:
            # A count may have been compared with a status that was already outdated.
            pools.add_handler(adds_to(self._counting, lambda _: "all"))
        self._services.add_handler(self._service_changed)
        self._namespaces.add_handler(self._namespace_changed)

    def _config_changed(self) -> None:
        self._counting.add("all")
        for service in self._services.lister.list():
            if service["spec"].get("type") == "LoadBalancer":
                self._queue.add(key_of(service))

    def _namespace_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        if new is not None and (old is None or labels_of(old) != labels_of(new)):
            for service in self._services.lister.list(new["metadata"]["name"]):
                self._queue.add(key_of(service))

    def _service_changed(self, event: str, old: Object | None, new: Object | None) -> None:
        key = key_of(new or old or {})
        self._written.pop(key, None)
        self._queue.add(key)
        if addresses_of(old or {}) or addresses_of(new or {}):
            self._counting.add("all")
            # Its address may have become free, or possible to share.
            for waiting in self._failed:
                self._queue.add(waiting)

    async def _reconcile(self, key: str) -> float | None:
        service = self._services.lister.get_by_key(key)
        if service is None:
            self._failed.pop(key, None)
            return None
        if key in self._written:
            return None
        complete = service
        if is_outside_pools(service, self._config.current()):
            # Informers drop managedFields.
            complete = await self._context.client.get(
                SERVICES, namespace_of(service), name_of(service)
            )
        allocator = Allocator(
            self._config.current(),
            complete,
            labels_of(self._namespaces.lister.get("", namespace_of(service)) or {"metadata": {}}),
            functools.partial(self._holders, key),
            self._is_machine,
        )
        plan, problem = plan_address(allocator, self._failed.get(key, ""))
        again_s = await self._context.carry_out(plan)
        self._failed.pop(key, None)
        if problem:
            self._failed[key] = problem
        for action in plan.actions:
            if isinstance(action, Patch) and self._services.lister.get_by_key(key) is service:
                self._written[key] = action.body
        return again_s

    def _holders(self, key: str, ip: str) -> list[Object]:
        """Return the Services other than ``key`` that have an address."""
        lister = self._services.lister
        keys = {key_of(each) for each in lister.by_index(BALANCED, ip)} - self._written.keys()
        keys |= {other for other, body in self._written.items() if ip in addresses_of(body)}
        return [found for each in sorted(keys - {key}) if (found := lister.get_by_key(each))]

    def _is_machine(self, address: str) -> bool:
        return address_or_none(address) in self._machines or bool(
            self._nodes.lister.by_index(NODE_ADDRESS, address)
        )

    @functools.cached_property
    def _machines(self) -> frozenset[int]:
        """The addresses of the cluster file's machines, which include routers and clients."""
        topology = self._context.config.topology()
        machines = () if topology is None else topology.machines
        return frozenset(ip for machine in machines for ip in machine.addresses)

    async def _count(self, _: str) -> float | None:
        pools = self._config.informers.get(POOLS)
        for pool in pools.lister.list() if pools is not None else ():
            addresses = (ip for each in self._services.lister.list() for ip in addresses_of(each))
            await self._context.carry_out(plan_counters(pool, self._config.current(), addresses))
        return None


CONTROLLER = ControllerRecord(
    "service-lb",
    LoadBalancerLoop,
    informers=(SERVICES, NODES, NAMESPACES),
    events=(*CLOUD_EVENTS, *METALLB_EVENTS, *OWN_EVENTS),
    event_source="service-controller",
    other_sources=tuple((reason, "metallb-controller") for reason in METALLB_EVENTS),
)
