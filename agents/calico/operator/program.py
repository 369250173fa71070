"""The command ``operator``: its flags, and what it does before and instead of reconciling."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.operator.core.kinds import DEFAULT, SETTINGS, definitions
from podwire.agents.calico.operator.reconciler import Reconciler
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.go.flags import has_switch
from podwire.emulator.base.waits import run_until_set
from podwire.emulator.kube.apimachinery.objects import name_of
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.resource import DEFINITIONS
from podwire.emulator.userland.workloads.in_cluster import in_cluster_client
from podwire.emulator.userland.workloads.printed_log import printed_log

if TYPE_CHECKING:
    from podwire.agents.pod_network import Network
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.userland.workloads.context import ContainerContext

PRE_DELETE: Final = "pre-delete"
FLAGS: Final = f"manage-crds bootstrap-crds {PRE_DELETE}"


async def run_operator(ctx: ContainerContext, network: Network) -> int:
    """Run until the container stops."""

    async def run() -> int:
        async with in_cluster_client(ctx, "tigera-operator") as client:
            if has_switch(ctx.argv, PRE_DELETE):
                await _uninstall(client)
                return 0
            only_defines = has_switch(ctx.argv, "bootstrap-crds")
            if only_defines or has_switch(ctx.argv, "manage-crds"):
                await _define(client)
            if not only_defines:
                log = printed_log(ctx, logging.INFO)
                log.info("watching the Installation %s", DEFAULT)
                system = network.system_pod()
                assert system is not None
                rules = network.control_plane().rules
                await Reconciler(client, system, rules, network.pod_cidrs, ctx.clock, log).run()
        return 0

    try:
        return await run_until_set(ctx.stop, run(), 0, name="operator")
    except PodwireError as error:
        ctx.print_error(str(error))
        return 1


async def _define(client: RestClient) -> None:
    """Create the definitions that are missing."""
    for definition in definitions():
        try:
            await client.get(DEFINITIONS, "", name_of(definition))
        except ApiError as error:
            if not error.is_not_found:
                raise
            await client.create(DEFINITIONS, definition)


async def _uninstall(client: RestClient) -> None:
    """Delete the operator's resources, as the hook of its Helm chart."""
    for kind in SETTINGS:
        try:
            await client.delete(kind, "", DEFAULT)
        except ApiError as error:
            if not error.is_not_found:
                raise
