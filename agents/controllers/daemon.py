"""The controller manager: one client, shared informers, and every controller of the table."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any

from podwire.agents.controllers.shared.context import ControllerContext
from podwire.agents.controllers.shared.kinds import Kinds
from podwire.agents.controllers.table import load
from podwire.emulator.base.backoff import Backoff
from podwire.emulator.base.clock_jumps import clock_jumps
from podwire.emulator.base.notices import API_SERVER, format_time
from podwire.emulator.kube.client.discovery import deletable, discover
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.kube.client.events import EventRecorder
from podwire.emulator.kube.client.informer import SharedInformers
from podwire.emulator.kube.client.reflector import API_BACKOFF
from podwire.emulator.kube.client.resource import APISERVICES

if TYPE_CHECKING:
    from podwire.agents.controllers.config import ControllersConfig
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.client.resource import Resource
    from podwire.emulator.kube.client.rest import RestClient


async def run_controllers(config: ControllersConfig, env: RoleEnv) -> None:
    """Run every controller until cancelled; ready once the cluster's objects are known."""
    agent = "kube-controller-manager"
    records = [load(name) for name in config.controllers]
    notices = env.server(API_SERVER)
    async with config.connect(
        config.kubeconfig,
        rng=env.rng,
        user_agent=agent,
        notices=notices,
    ) as client:
        served = await _served(client, env)
        informers = SharedInformers(client, env.log)
        recorder = EventRecorder(client, env.clock, agent, log=env.log)
        kinds = Kinds(client, informers, served, env.log)
        # Create all contexts before the first start: they request informers with whole objects,
        # while a controller that follows all kinds requests only metadata.
        contexts = [
            ControllerContext(
                record,
                config=config,
                client=client,
                informers=informers,
                recorder=recorder,
                kinds=kinds,
                env=env,
            )
            for record in records
        ]
        for context in contexts:
            context.record.start(context)
        async with asyncio.TaskGroup() as group:
            group.create_task(informers.run(), name="controllers.informers")
            group.create_task(recorder.run(), name="controllers.events")
            # With incomplete lists, controllers would create pods that exist already.
            await informers.wait_synced()
            for hook in [hook for context in contexts for hook in context.after_sync]:
                hook()
            queues = [queue for context in contexts for queue in context.queues]
            for queue in (kinds.controller, *queues):
                group.create_task(queue.run(), name=f"controllers.{queue.name}")
            env.ready("controllers")
            # Many delays were computed from timestamps, such as the next start of a CronJob.
            async for jump_s in clock_jumps(env.clock):
                direction = "forward" if jump_s > 0 else "back"
                env.log_event("clock jumped", f"{format_time(abs(jump_s))} {direction}")
                for queue in queues:
                    queue.queue.end_delays()


async def _served(client: RestClient, env: RoleEnv) -> list[Resource]:
    """What the API server serves itself; waits for it to come up.

    Aggregated APIs are discovered later: startup does not wait for them.
    """
    backoff = Backoff(API_BACKOFF, env.rng)
    while True:
        try:
            found = await discover(client)
            served = deletable(found.served)
            if APISERVICES not in served:
                return served
            services = await client.list(APISERVICES)
            elsewhere = {each["spec"].get("group") for each in services.items if _has_server(each)}
            return [each for each in served if each.group not in elsewhere]
        except (ApiError, ApiUnreachableError) as error:
            env.log.info("waiting for the API server: %s", error)
            await asyncio.sleep(backoff.next_delay_s())


def _has_server(service: dict[str, Any]) -> bool:
    return bool((service.get("spec") or {}).get("service"))
