"""Installs cluster DNS when the first nodes are there."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.agents.controllers.clusterdns.core import ACCOUNT, NAMESPACE, plan_dns
from podwire.agents.controllers.shared.context import adds_to
from podwire.agents.controllers.shared.record import ControllerRecord
from podwire.emulator.kube.client.resource import NODES, SERVICEACCOUNTS

if TYPE_CHECKING:
    from podwire.agents.controllers.shared.context import ControllerContext

_KEY: Final = "coredns"


class ClusterDnsLoop:
    """There is one key: the installation."""

    def __init__(self, context: ControllerContext) -> None:
        if not context.config.cluster_dns:
            return
        self._context = context
        self._accounts = context.informer(SERVICEACCOUNTS)
        self._nodes = context.informer(NODES)
        self._began: float | None = None
        # The informer may not know yet what was created.
        self._is_installed = False
        queue = context.queue(self._reconcile)
        self._nodes.add_handler(adds_to(queue, lambda _: _KEY))

    async def _reconcile(self, _: str) -> float | None:
        if self._is_installed:
            return None
        now = self._context.now()
        if self._began is None:
            self._began = now
        account = self._accounts.lister.get(NAMESPACE, ACCOUNT)
        config = self._context.config
        plan = plan_dns(
            account,
            self._nodes.lister.list(),
            config.cluster_dns,
            now - self._began,
            expects_network=config.expects_network,
        )
        again_s = await self._context.carry_out(plan)
        self._is_installed = bool(plan.actions)
        return again_s


CONTROLLER = ControllerRecord("cluster-dns", ClusterDnsLoop, informers=(SERVICEACCOUNTS, NODES))
