"""The pod worker: runs one pod according to its spec.

Every change (a new spec, a container's exit, a probe's result, the end of a backoff) wakes the
worker, which then computes all actions for the pod and applies them.
"""

from __future__ import annotations

import asyncio
import functools
import math
from typing import TYPE_CHECKING, Any

from podwire.agents.kubelet.container_starter import ContainerStarter
from podwire.agents.kubelet.core import texts
from podwire.agents.kubelet.core.actions import compute_actions
from podwire.agents.kubelet.core.lifecycle import progress_of, restart_initialization, should_start
from podwire.agents.kubelet.core.messages import MAX_LOG_LINES, termination_message
from podwire.agents.kubelet.core.record import PodRecord, State
from podwire.agents.kubelet.core.recover import EXIT_UNKNOWN
from podwire.agents.kubelet.core.status import pod_phase
from podwire.agents.kubelet.core.termination import stop_order
from podwire.agents.kubelet.core.volumes import exceeded_size_limit
from podwire.agents.kubelet.empty_dirs import pod_directory
from podwire.agents.kubelet.hooks import run_hook
from podwire.agents.kubelet.logs import PodLogs, last_output
from podwire.agents.kubelet.outside_container import OutsideContainer
from podwire.agents.kubelet.pod_notices import PodNotices
from podwire.agents.kubelet.pod_sandbox import PodSandbox
from podwire.agents.kubelet.prober import Prober
from podwire.agents.kubelet.replaced_images import mounts_of, undo_chown
from podwire.agents.kubelet.status_sender import API_RETRY_S, StatusSender
from podwire.agents.kubelet.termination import Stopper
from podwire.emulator.base.waits import wait_for_event
from podwire.emulator.host.control.program_annotations import outside_program
from podwire.emulator.kube.client.resource import PODS
from podwire.emulator.net.faults import CRASH, HANG
from podwire.emulator.userland.shell.processes import Program
from podwire.emulator.userland.workloads.context import EXIT_SIGKILL

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from podwire.agents.kubelet.container import Container
    from podwire.agents.kubelet.core.actions import BackOff
    from podwire.agents.kubelet.core.spec import ContainerSpec, HookSpec, PodSpec
    from podwire.agents.kubelet.node_runtime import NodeRuntime
    from podwire.agents.kubelet.sandbox import Sandbox
    from podwire.emulator.host.control.node_messages import MountFields


# The grace period of a pod that is evicted for its volumes (immediateEvictionGracePeriodSeconds).
EVICTION_GRACE_S = 1


class PodWorker:
    """Runs one pod; ``run`` returns when it is deleted here and in the API server."""

    def __init__(self, node: NodeRuntime, pod: PodSpec, record: PodRecord) -> None:
        self.pod = pod
        self.record = record
        self._sandbox = PodSandbox(node, pod, record, self._event)
        self.containers: dict[str, Container] = {}
        self.logs = PodLogs(node.pod_logs(pod), node.role.clock)
        self._node = node
        # A sandbox whose network is gone, and the longest grace period that its containers get.
        self._lost_sandbox_id = ""
        self._lost_grace_s = math.inf
        self._wake = asyncio.Event()
        self._status = StatusSender(node, pod, record)
        self._notices = PodNotices(node.role, pod.key)
        # Whether the Pod object is gone from the API server; ``pod.deleting`` precedes that.
        self._removed = False
        # Whether the node is going down, which ends all containers.
        self._is_halting = False
        # By the name of each running container: the task with its exit code, and its prober.
        self._tasks: dict[str, asyncio.Task[int]] = {}
        self._probes: dict[str, asyncio.Task[None]] = {}
        # The containers that have passed a probe of their readiness.
        self._were_ready: set[str] = set()
        self._starter = ContainerStarter(
            node,
            pod,
            self.logs,
            self.containers,
            record_event=self._event,
            while_wanted=self._while_wanted,
            may_start=self._may_start,
        )
        self._stopper = Stopper(node, self.containers, self._tasks, self._event)
        # The injected fault of its containers: CRASH, HANG or "".
        self._fault = ""
        # With hostNetwork: the processes of ``podwire join`` that have a program in this pod.
        self.joiners: list[int] = []
        # The host programs that their keepers offer to start, by container and rule.
        self.host_offers: dict[tuple[str, str], Callable[..., Container]] = {}

    @property
    def sandbox(self) -> Sandbox | None:
        """The pod's sandbox, while it has one."""
        return self._sandbox.current

    @property
    def fault(self) -> str:
        """The injected fault of its containers: CRASH, HANG or ""."""
        return self._fault

    @property
    def has_real_programs(self) -> bool:
        """Whether host processes may run in the pod's own network."""
        ns = None if self.sandbox is None or self.pod.host_network else self.sandbox.ns
        return ns is not None and ns.delivery is not ns.sockets

    def set_fault(self, kind: str) -> None:
        """Keep the containers down or frozen, also those that start later; "" ends that."""
        before, self._fault = self._fault, kind
        if kind == before:
            return
        if before == CRASH:
            for name in self.record.containers:
                self.end_backoff(name)
        self._apply_fault()

    def _apply_fault(self) -> None:
        host_namespaces = self._node.config.host_namespaces
        if (self.has_real_programs or self.joiners) and self.sandbox and host_namespaces:
            host_namespaces().apply_fault(self.sandbox.ns, self._fault, self.joiners)
        if self._fault != CRASH:
            for container in self.containers.values():
                container.set_frozen(self._fault == HANG)
                state = "frozen" if container.is_frozen else "running"
                self._node.role.on_container(self.pod.key, container, state)
            return
        for name in self._tasks:
            self.signal(name, "KILL")
        # Programs outside the node have the remaining connections, and may have unread input.
        if self.sandbox is not None and not self.pod.host_network:
            self.sandbox.ns.sockets.reset_connections()

    async def until_fault_applies(self) -> None:
        """Return when the containers that have crashed are gone."""
        if self._fault == CRASH and self._tasks:
            await asyncio.wait(self._tasks.values())

    def end_restarts(self, name: str) -> None:
        """Do not start a container again: nothing is left that could run its program."""
        if self.pod.restart_policy != "Always":
            self.record.container(name).is_final = True
            self._status.due.set()
            self._resync()

    def set_program_ready(self, name: str, *, is_ready: bool) -> None:
        """Take the readiness of a container whose program runs outside the node."""
        program = outside_program(self.pod.obj, name)
        if program is not None and not program.rule:
            self.record.container(name).awaits_program = not is_ready
            self._status.due.set()

    def offer_host_program(self, name: str, rule: str, make: Callable[..., Container]) -> None:
        """Use ``make`` for the next start of a container."""
        self.host_offers[name, rule] = make
        if rule:  # the backoff applies as to any other container
            self._wake.set()
        else:
            self.end_backoff(name)

    def mounts_of(self, container: Container) -> list[MountFields]:
        """Return the mounts that a container's program sees on the host."""
        return mounts_of(container, self.pod.uid, self._node) if container.rule else []

    def undo_chown(self, container: Container) -> None:
        """Make the volumes of a container usable for its host program, which is not root."""
        undo_chown(container, self._node)

    def update(self, pod: PodSpec) -> None:
        """Apply a new version of the Pod, and wake the worker."""
        if self.pod.differs_semantically(pod):
            self.record.reset_sync_backoff()
        before, self.pod = self.pod, pod
        self._starter.pod = pod
        self._follow_images(before)
        self._follow_programs(before)
        self._status.update(pod)
        self._resync()

    def _follow_images(self, before: PodSpec) -> None:
        """Replace the containers and sidecars whose image was changed."""
        images = {each.name: each.image for each in before.all_containers}
        sidecars = [each for each in self.pod.init_containers if each.always_restarted]
        for spec in (*sidecars, *self.pod.containers):
            if images.get(spec.name, spec.image) == spec.image:
                continue
            self.record.container(spec.name).change()
            if spec.name in self._tasks and not self._is_ending():
                self._event("Normal", "Killing", texts.changed(spec.name), spec)
                self._stop_one(spec.name, None)

    def _follow_programs(self, before: PodSpec) -> None:
        """Replace the containers that a test's program has taken over, or has left."""
        images = {each.name: each.image for each in before.all_containers}
        for spec in self.pod.all_containers:
            old, new = (outside_program(each.obj, spec.name) for each in (before, self.pod))
            if old != new and images.get(spec.name) == spec.image:
                self.record.container(spec.name).change()
                self.signal(spec.name, "KILL")  # no program may be left to handle SIGTERM

    def remove(self) -> None:
        """Stop immediately: the object was deleted from the API server."""
        self._removed = True
        self._resync()

    def end_backoff(self, name: str) -> None:
        """Restart a container that has crashed without further delay."""
        self.record.container(name).end_backoff()
        self._wake.set()

    def follow_clock_jump(self) -> None:
        """Check the pod's deadline again, and end its backoffs, which are wall-clock times."""
        self.record.end_waits()
        self._wake.set()

    def enforce_size_limits(self) -> None:
        """Evict the pod if one of its emptyDir volumes has grown beyond its sizeLimit."""
        if self._is_ending():
            return
        size_of = functools.partial(self._node.content.volume_size, self.pod)
        if message := exceeded_size_limit(self.pod, size_of):
            self.record.ended_early = (texts.EVICTED, message)
            self._event("Warning", texts.EVICTED, message)
            self._resync()

    def _is_ending(self) -> bool:
        """Whether the pod is deleted or has its outcome."""
        is_deleted = self.pod.deleting or self._removed
        return is_deleted or progress_of(self.pod, self.record).outcome is not None

    def _resync(self) -> None:
        self._wake.set()
        self._stopper.resync()

    def forget_version(self) -> None:
        """See ``StatusSender.forget_version``."""
        self._status.forget_version()

    def renew_sandbox(self, sandbox_id: str, max_grace_s: float = math.inf) -> None:
        """Replace this sandbox, whose network is gone, and restart the containers in it."""
        self._lost_sandbox_id = sandbox_id
        self._lost_grace_s = max_grace_s
        self._wake.set()

    async def run(self) -> None:
        """Run the pod until it is deleted."""
        async with asyncio.TaskGroup() as group:
            first = self._status.build()
            sender = group.create_task(self._status.run(first), name=f"status.{self.pod.key}")
            try:
                while not (self.pod.deleting or self._removed):
                    self._wake.clear()
                    delay = await self._sync(group)
                    self._status.due.set()
                    await wait_for_event(self._wake, delay)
                    await self._node.role.gate.until_open()
                await self._terminate()
            except asyncio.CancelledError:
                self._is_halting = True
                raise
            finally:
                for container in self.containers.values():
                    container.set_frozen(False)
            sender.cancel()
            await self._delete_pod()
            # A finalizer can keep the object, and a new worker would delete it again.
            while not self._removed:
                self._wake.clear()
                await self._wake.wait()

    # Bringing the pod up

    async def _sync(self, group: asyncio.TaskGroup) -> float | None:
        """Sync the pod once; returns seconds until the next sync, None if only after a change."""
        if self._lost_sandbox_id in self.sandbox_ids and not await self._leave_sandbox():
            return self._sandbox.backoff_left_s()
        now = self._now()
        actions = compute_actions(self.pod, self.record, now)
        if actions.deadline_exceeded:
            self.record.ended_early = texts.DEADLINE_EXCEEDED
            self._event("Normal", *texts.DEADLINE_EXCEEDED)
        self.record.progress = progress_of(self.pod, self.record)
        if actions.finished:
            # Sidecars and ephemeral containers do not keep a pod from ending.
            if self._tasks:
                self._status.due.set()
                await self._stop_all()
                self._wake.set()
            if self._sandbox.backoff_left_s() > 0 or not await self._release():
                return self._sandbox.backoff_left_s()
            return None
        if actions.create_sandbox:
            is_due = self._sandbox.creation_backoff_left_s() <= 0
            if not (is_due and await self._sandbox.create(self.pod, self.renew_sandbox)):
                deadline_s = (actions.wake_at or math.inf) - self._now()
                return min(self._sandbox.creation_backoff_left_s(), deadline_s)
            actions = compute_actions(self.pod, self.record, self._now())
            if actions.finished:
                self._wake.set()
        for back_off in actions.back_off:
            self._show_back_off(back_off)
        for name in actions.start:
            if self._fault == CRASH:
                break
            spec = next(each for each in self.pod.all_containers if each.name == name)
            # A sidecar that has started lets the next container start.
            if not await self._start(group, spec) or spec.always_restarted:
                self._wake.set()
        return None if actions.wake_at is None else max(0.0, actions.wake_at - self._now())

    @property
    def needs_ports(self) -> bool:
        """Whether the pod's host ports must stay reserved."""
        over = pod_phase(self.pod, self.record) in ("Succeeded", "Failed")
        return not (self._removed or (over and self.sandbox is None))

    @property
    def sandbox_ids(self) -> tuple[str, ...]:
        """The IDs of the pod's sandboxes, including one that is being created."""
        return self._sandbox.ids

    async def _start(self, group: asyncio.TaskGroup, spec: ContainerSpec) -> bool:
        """Start one container; returns False if that fails, with the reason in its record."""
        node, state, sandbox = self._node, self.record.container(spec.name), self.sandbox
        assert sandbox is not None, "a container starts in a sandbox"
        program = outside_program(self.pod.obj, spec.name)
        make: Callable[..., Container]
        if program is None:
            make = functools.partial(node.containers.make, self.pod)
        elif not program.is_host_program:
            on_signal = node.config.on_pods_changed
            make = functools.partial(OutsideContainer, on_signal, rule=program.rule)
        elif (spec.name, program.rule) in self.host_offers:
            make = self.host_offers[spec.name, program.rule]
        else:
            return True  # the keeper's offer wakes the worker
        container = await self._starter.start(spec, state, sandbox, make)
        if container is None:
            return False
        spec = container.spec
        self._notices.started(spec.name, sandbox.ip, state.restart_count)
        self._node.role.note_state("run", f"{self.pod.uid}/{spec.name}", is_up=True)
        self._run_container(group, spec, container)
        if spec.post_start is not None and not await self._post_start(container, spec.post_start):
            return False
        state.started = spec.startup is None
        state.ready = state.started and spec.readiness is None
        if spec.startup or spec.readiness or spec.liveness:
            self._probes[spec.name] = group.create_task(
                self._prober(container).run(), name=f"probes.{self.pod.key}.{spec.name}"
            )
        return True

    def _may_start(self) -> bool:
        return self._fault != CRASH and not progress_of(self.pod, self.record).outcome

    def _run_container(
        self, group: asyncio.TaskGroup, spec: ContainerSpec, container: Container
    ) -> None:
        """Register a started container as a process of the node, and run it in a task."""
        node = self._node
        program = Program(
            " ".join(container.argv),
            self._now(),
            lambda signal: self.signal(spec.name, signal),
            container.usage,
        )
        container.pid = node.processes.add_program(program)
        self.containers[spec.name] = container
        node.role.on_container(self.pod.key, container, "running")
        task = group.create_task(container.run(), name=f"container.{self.pod.key}.{spec.name}")
        self._tasks[spec.name] = task
        task.add_done_callback(lambda done: self._ended(spec.name, done))
        self.set_program_ready(spec.name, is_ready=False)
        if self._fault:
            self._apply_fault()
        node.config.on_pods_changed()

    async def _post_start(self, container: Container, hook: HookSpec) -> bool:
        """Run the hook of a container that has started; if it fails, the container is stopped."""
        spec, node = container.spec, self._node
        state = self.record.container(spec.name)
        state.is_in_hook = True
        run = run_hook(hook, self.pod, container, node.network, node.config.behavior.version)
        hooked = container.spawn(run, f"postStart.{self.pod.key}.{spec.name}")
        failure = await self._while_wanted(hooked)
        is_deleted = self.pod.deleting or self._removed
        if is_deleted or failure == "":
            state.is_in_hook = False
            return not is_deleted and self.containers.get(spec.name) is container
        self._event("Warning", "FailedPostStartHook", "PostStartHook failed", spec)
        if spec.name in self._tasks:
            self._event("Normal", "Killing", "FailedPostStartHook", spec)
            await self._stopper.end(self.pod, (spec.name,), self._grace_s, {})
        if should_start(self.pod, spec, state):
            state.wait("PostStartHookError", failure or "the container has exited")
        return False

    async def _while_wanted[T](self, work: Coroutine[Any, Any, T] | asyncio.Task[T]) -> T | None:
        """The result of some work; None if it is cancelled or the pod deleted before its end."""
        working = asyncio.ensure_future(work)
        working.add_done_callback(lambda _: self._wake.set())
        try:
            # Work that is already done returns without yielding to the loop.
            while not working.done() and not (self.pod.deleting or self._removed):
                self._wake.clear()
                await self._wake.wait()
            return None if working.cancelled() or not working.done() else working.result()
        finally:
            working.cancel()
            self._wake.set()  # changes since then still need a sync

    def _show_back_off(self, back_off: BackOff) -> None:
        state = self.record.container(back_off.name)
        if (state.state, state.reason) != (State.WAITING, back_off.reason):
            spec = next(each for each in self.pod.all_containers if each.name == back_off.name)
            kind = "Normal" if back_off.reason == "ImagePullBackOff" else "Warning"
            self._event(kind, "BackOff", back_off.event, spec)
            if back_off.reason == "ImagePullBackOff":
                self._event("Warning", "Failed", "Error: ImagePullBackOff", spec)
        state.wait(back_off.reason, back_off.message)

    def _ended(self, name: str, task: asyncio.Task[int]) -> None:
        """Handle the end of a container's program."""
        self._tasks.pop(name, None)
        probes = self._probes.pop(name, None)
        if probes is not None:
            probes.cancel()
        state, container = self.record.container(name), self.containers.pop(name, None)
        killed = EXIT_SIGKILL if container is None else container.killed_code
        code = killed if task.cancelled() or task.exception() else task.result()
        if state.state is State.RUNNING:
            reason = container.end_reason if container is not None else ""
            reason = reason or ("Completed" if code == 0 else "Error")
            message = "" if container is None else self._message(container, code)
            state.end(code, reason, message, self._now())
        if container is not None:
            if container.spec.stdin_once and not (task.cancelled() or container.stop.is_set()):
                state.delay_restart(self._now())
            self._node.processes.programs.pop(container.pid, None)
            is_deleted = self.pod.deleting or self._removed
            # The pod's status will have this code when the node is back.
            shown = EXIT_UNKNOWN if self._is_halting else code
            outcome = "deleted" if is_deleted else shown
            self._node.role.on_container(self.pod.key, container, outcome)
        # The exit of process 1 kills the ephemeral containers in its PID namespace.
        for each in self.pod.ephemeral_containers:
            if each.target == name and each.name in self._tasks:
                self.signal(each.name, "KILL")
        if not self.record.terminating:
            self._notices.container_ended(name, code)
            why = f"exit code {code}"
            self._node.role.note_state("run", f"{self.pod.uid}/{name}", is_up=False, why=why)
        self._node.config.on_pods_changed()
        self._resync()

    def _message(self, container: Container, code: int) -> str:
        """The termination details in its status, other than the reason."""
        written, log = container.message(), b""
        if not written and code and container.spec.message_from_log:
            log = last_output(container.log, MAX_LOG_LINES)
        return termination_message(written, log, len(self.pod.all_containers))

    def _prober(self, container: Container) -> Prober:
        spec, node = container.spec, self._node
        return Prober(
            container,
            self.record.container(spec.name),
            node.network,
            node.config.behavior.version,
            gate=node.role.gate,
            changed=lambda: self._probed(spec.name),
            record_event=lambda kind, reason, message: self._event(kind, reason, message, spec),
            stop=functools.partial(self._stop_unhealthy, spec),
            is_ending=self._is_ending,
        )

    def _stop_unhealthy(self, spec: ContainerSpec, probe: str, grace_s: int | None) -> None:
        self._event("Normal", "Killing", texts.failed_probe(self.pod, spec, probe), spec)
        self.record.container(spec.name).is_unhealthy = True
        if sandbox := self.sandbox:
            sandbox.last_listeners[spec.name] = self._node.config.listeners_of(sandbox.ns)
        self._stop_one(spec.name, grace_s)

    def _probed(self, name: str) -> None:
        state = self.record.container(name)
        # A container that has only passed its startup probe has not been ready before.
        if state.ready or name in self._were_ready:
            self._were_ready.add(name)
            self._node.role.note_state("readiness", f"{self.pod.uid}/{name}", is_up=state.ready)
        self._status.due.set()
        # A sidecar that has started lets the next container start.
        if not all(self.record.container(each.name).started for each in self.pod.containers):
            self._wake.set()

    def _stop_one(self, name: str, grace_s: int | None) -> None:
        """Begin to stop a container; ``grace_s`` replaces that of its pod."""
        container = self.containers.get(name)
        if container is not None and name in self._tasks:
            grace = self._grace_s if grace_s is None else lambda: grace_s
            ending = self._stopper.end(self.pod, (name,), grace, {})
            container.spawn(ending, f"stop.{self.pod.key}.{name}", is_inside=False)

    def _grace_s(self) -> float:
        """Return the grace period of the pod's containers, in seconds."""
        if self._removed:
            return 0
        if self.record.ended_early and self.record.ended_early[0] == texts.EVICTED:
            return min(self.pod.grace_s, EVICTION_GRACE_S)
        if self._lost_sandbox_id in self.sandbox_ids:
            return min(self.pod.grace_s, self._lost_grace_s)
        return self.pod.grace_s

    # Taking the pod down

    async def _leave_sandbox(self) -> bool:
        """Stop all containers and delete the sandbox; returns False if it is still there."""
        if self.containers:
            self._event("Normal", "SandboxChanged", texts.SANDBOX_CHANGED)
            for name in self.containers:
                self.record.container(name).must_restart = True
            await self._stop_all()
        if self.pod.deleting or self._removed or not await self._release(keep_volumes=True):
            return False
        restart_initialization(self.pod, self.record)
        # The next sandbox can take long, and another pod may have the address by then.
        self._status.due.set()
        return True

    async def _terminate(self) -> None:
        self.record.terminating = True
        await self._stop_all()
        await self.clean_up()

    def signal(self, name: str, signal: str) -> None:
        """Send a signal from the node, such as ``KILL``, to the first process of a container."""
        container, task = self.containers.get(name), self._tasks.get(name)
        if container is None or task is None:
            return
        if signal == "KILL":
            container.kill(task)
        else:
            container.processes.signal_first(signal)

    async def stop(self, name: str, grace_s: float) -> None:
        """Ask a container's first process to end, and kill it after the grace period."""
        task = self._tasks.get(name)
        if task is not None:
            self.signal(name, "TERM")
            await asyncio.wait((task,), timeout=grace_s)
            if not task.done():
                self.signal(name, "KILL")

    async def _stop_all(self) -> None:
        pod, events = self.pod, self._node.config.behavior.events
        for name, container in self.containers.items():
            text = texts.of_container(events.stopping, name, container.container_id)
            self._event("Normal", "Killing", text, container.spec)
        await self._stopper.end(pod, tuple(self.containers), self._grace_s, stop_order(pod))
        while self._tasks:
            self._wake.clear()
            await self._wake.wait()

    async def clean_up(self) -> None:
        """Delete the sandbox, and retry until the plugin succeeds; no container may be running."""
        while not await self._release():
            while (left_s := self._sandbox.backoff_left_s()) > 0:
                self._wake.clear()
                await wait_for_event(self._wake, left_s)

    async def _release(self, *, keep_volumes: bool = False) -> bool:
        """Delete the sandbox; returns False if that failed.  The record keeps its address."""
        for task in list(self._probes.values()):
            task.cancel()
        node = self._node
        if self.sandbox is not None:
            if not await self._sandbox.delete(self.pod):
                return False
            node.on_sandbox(self.pod)
            self._notices.ended()
        if not keep_volumes:
            node.content.forget(self.pod)
            if self._is_ending() and (
                directory := pod_directory(node.config.state_dir, self.pod.uid)
            ):
                node.containers.remove(directory)
        return True

    async def _delete_pod(self) -> None:
        """Delete the object, retrying until that succeeds, and then the logs."""
        while not self._removed and not await self._status.delete_pod():
            self._wake.clear()
            await wait_for_event(self._wake, API_RETRY_S)
        self.logs.remove()

    # Reporting

    def _event(
        self, kind: str, reason: str, message: str, spec: ContainerSpec | None = None
    ) -> None:
        if kind == "Warning":
            self._notices.warned(reason, message)
        path = "" if spec is None else self.pod.field_path(spec)
        self._node.recorder.event(self.pod.obj, PODS, kind, reason, message, field_path=path)

    def _now(self) -> float:
        return self._node.role.clock.time()
