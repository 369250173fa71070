"""The context of a controller: its informers and queues, events, and the execution of plans."""

from __future__ import annotations

import warnings
from typing import TYPE_CHECKING

from podwire.agents.controllers.shared.core.actions import Create, Delete, Emit, Patch
from podwire.emulator.kube.client.controller import Controller
from podwire.emulator.kube.client.errors import ApiError
from podwire.emulator.kube.client.meta import key_of
from podwire.emulator.kube.client.resource import Resource

if TYPE_CHECKING:
    import logging
    import random
    from collections.abc import Callable

    from podwire.agents.controllers.config import ControllersConfig
    from podwire.agents.controllers.shared.core.actions import Action, Plan
    from podwire.agents.controllers.shared.kinds import Kinds
    from podwire.agents.controllers.shared.record import ControllerRecord
    from podwire.emulator.base.clock import Clock
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.controller import Reconcile
    from podwire.emulator.kube.client.events import EventRecorder
    from podwire.emulator.kube.client.informer import Handler, Informer, SharedInformers
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.emulator.kube.client.workqueue import WorkQueue


class ControllerContext:
    """Given to a controller's ``start``; one for each controller."""

    def __init__(
        self,
        record: ControllerRecord,
        *,
        config: ControllersConfig,
        client: RestClient,
        informers: SharedInformers,
        recorder: EventRecorder,
        kinds: Kinds,
        env: RoleEnv,
    ) -> None:
        """Asks for the informers of the record; those of one process are shared."""
        self.record = record
        self.config = config
        self.client = client
        self.kinds = kinds
        self.clock: Clock = env.clock
        self.rng: random.Random = env.rng
        self.log: logging.Logger = env.log
        self.log_event: Callable[[str, object], None] = env.log_event
        self._log_routine = env.log_routine
        self.queues: list[Controller] = []
        """Run once every informer has its first list."""
        self.after_sync: list[Callable[[], None]] = []
        """Called before the queues run."""
        self._recorder = recorder
        self._event_source = record.event_source or f"{record.name}-controller"
        self._informers: dict[Resource, Informer] = {}
        for wanted in record.informers:
            if isinstance(wanted, Resource):
                self._informers[wanted] = informers.informer(wanted)
            else:
                self._informers[wanted.resource] = informers.informer(
                    wanted.resource,
                    namespace=wanted.namespace,
                    field_selector=wanted.field_selector,
                )

    def informer(self, resource: Resource) -> Informer:
        """The informer of a kind that the record names."""
        if resource not in self._informers:
            raise LookupError(
                f"controller {self.record.name} watches {resource.qualified}: add the kind to "
                "`informers` in its record"
            )
        return self._informers[resource]

    def queue(self, reconcile: Reconcile, part: str = "") -> WorkQueue:
        """Have ``reconcile`` called for each key added to the queue that is returned.

        ``part`` distinguishes the queues of one controller in the log.
        """
        name = f"{self.record.name}-{part}" if part else self.record.name
        controller = Controller(name, reconcile, workers=self.record.workers, log=self.log)
        self.queues.append(controller)
        return controller.queue

    def now(self) -> float:
        """Unix seconds."""
        return self.clock.time()

    async def carry_out(self, plan: Plan) -> float | None:
        """Do a plan's actions in order; returns when to ask again.  ApiError stops it."""
        for action in plan.actions:
            await self.do(action)
        return plan.again_s

    async def do(self, action: Action) -> None:
        """Do one action."""
        match action:
            case Create():
                await self._create(action)
            case Patch(resource, namespace, name, body, subresource, kind):
                await self.client.patch(
                    resource, namespace, name, body, kind, subresource=subresource
                )
            case Delete():
                await self._delete(action)
            case Emit(reference, type_, reason, message):
                name = "/".join(filter(None, (reference.get("namespace"), reference["name"])))
                log = self._log_routine if type_ == "Normal" else self.log_event
                log(reason, f"{reference['kind'].lower()} {name}: {message}")
                self.emit(action)

    def emit(self, event: Emit) -> None:
        """Write an event; also for handlers of informers, which cannot wait."""
        if event.reason not in self.record.events:
            # For Podwire's own suite: the filters of users do not apply in the cluster.
            warnings.warn(
                f"controller {self.record.name} emits the event {event.reason}: add it to "
                "`events` in its record",
                stacklevel=2,
            )
        self._recorder.event_about(
            event.reference,
            event.type,
            event.reason,
            event.message,
            component=dict(self.record.other_sources).get(event.reason, self._event_source),
        )

    async def _create(self, action: Create) -> None:
        try:
            await self.client.create(action.resource, action.obj)
        except ApiError as error:
            # The owner is being deleted as well, or another client was faster.
            if not error.is_namespace_terminating and not (
                action.unless_exists and error.is_already_exists
            ):
                raise

    async def _delete(self, action: Delete) -> None:
        try:
            await self.client.delete(
                action.resource,
                action.namespace,
                action.name,
                uid=action.uid,
                propagation_policy=action.propagation,
                grace_period_s=action.grace_s,
                resource_version=action.resource_version,
            )
        except ApiError as error:
            # The object is deleted already; there may be a new one with its name.
            is_replaced = error.is_conflict and action.uid and not action.resource_version
            if not error.is_not_found and not is_replaced:
                raise


def adds_to(queue: WorkQueue, key: Callable[[Object], str] = key_of) -> Handler:
    """A handler that adds the key of each object that comes, changes or goes."""

    def on_change(event: str, old: Object | None, new: Object | None) -> None:
        obj = new if new is not None else old
        assert obj is not None
        queue.add(key(obj))

    return on_change
