"""Gives Services of type LoadBalancer their addresses."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.controllers.loadbalancer.core import FAILED, plan_address
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.core.actions import Patch
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.resource import NODES, SERVICES
from podwire.emulator.net.addr import Prefix

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext
    from podwire.emulator.kube.apimachinery.objects import Object

BALANCED = "balanced"
NODE_ADDRESS = "node-address"


def _node_addresses(node: Object) -> tuple[str, ...]:
    found = (node.get("status") or {}).get("addresses") or ()
    return tuple(each["address"] for each in found if each["type"] == "InternalIP")


class LoadBalancerLoop:
    """One key is one Service; one at a time, so that two do not get the same address."""

    def __init__(self, context: ControllerContext) -> None:
        if not context.config.balancer_pool:
            return
        self._context = context
        self._pool = Prefix.parse(context.config.balancer_pool)
        self._services = context.informer(SERVICES)
        self._services.add_index(BALANCED, addresses_of)
        self._nodes = context.informer(NODES)
        self._nodes.add_index(NODE_ADDRESS, _node_addresses)
        # Who got an address, as the informer may not know it yet.
        self._given: dict[str, str] = {}
        # Services with an event that explains why they have none.
        self._failed: dict[str, None] = {}
        self._services.add_handler(adds_to(context.queue(self._reconcile)))

    async def _reconcile(self, key: str) -> float | None:
        service = self._services.lister.get_by_key(key)
        plan = plan_address(
            service, self._pool, lambda ip: self._is_taken(ip, key), has_failed=key in self._failed
        )
        if plan.again_s is None:
            self._failed.pop(key, None)
        else:
            self._failed[key] = None
        again_s = await self._context.carry_out(plan)
        for action in plan.actions:
            if isinstance(action, Patch):
                self._given |= dict.fromkeys(addresses_of(action.body), key)
        return again_s

    def _is_taken(self, ip: str, key: str) -> bool:
        """Whether a node or another Service than ``key`` has an address."""
        holders = {key_of(each) for each in self._services.lister.by_index(BALANCED, ip)}
        if given := self._given.get(ip):
            service = self._services.lister.get_by_key(given)
            if service is not None and service["spec"].get("type") == "LoadBalancer":
                holders.add(given)
        return bool(holders - {key}) or bool(self._nodes.lister.by_index(NODE_ADDRESS, ip))


CONTROLLER = ControllerRecord(
    "service-lb",
    LoadBalancerLoop,
    informers=(SERVICES, NODES),
    events=("EnsuringLoadBalancer", "EnsuredLoadBalancer", "DeletedLoadBalancer", FAILED),
    event_source="service-controller",
)
