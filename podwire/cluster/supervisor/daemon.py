"""The supervisor: starts the processes of a cluster, restarts those that crash, and stops all.

It has one ``ComponentState`` for each process, which ``status`` on its control socket shows.  If a
process cannot start because of bad input, the start of the cluster fails with its error.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import signal
import socket
import time
from collections import deque
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.node_base.core.fault_state import FaultState
from podwire.cluster.spec.names import LAPTOP, SPANNING_ROLES
from podwire.cluster.state.retention import End
from podwire.cluster.supervisor.channel import READ_BYTES, Reassembler, RequestWriter
from podwire.cluster.supervisor.component_state import RESTART, ComponentState
from podwire.cluster.supervisor.fault_times import FaultTimes
from podwire.cluster.supervisor.lifetime import Lifetime
from podwire.cluster.supervisor.live_topology import LiveTopology, hung_nodes, with_state
from podwire.cluster.supervisor.membership import changes
from podwire.cluster.supervisor.node_changes import SERVERS, STOP_GRACE_S, ProcessChanges
from podwire.cluster.supervisor.process_faults import (
    begin_fault,
    kill_with_programs,
    reset_connections,
    resume,
)
from podwire.cluster.supervisor.signals import signal_component
from podwire.cluster.supervisor.slowness import slow_down
from podwire.cluster.supervisor.startup import Start
from podwire.cluster.supervisor.status_document import status_document
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.control_methods import SupervisorMethod
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.waits import shielded
from podwire.emulator.host.sockets.control import Call, ControlServer
from podwire.emulator.host.watched_process import has_ended, how_ended
from podwire.emulator.net.faults import CRASH, HANG, POWEROFF, SLOW, ProcessFault
from podwire.emulator.net.topology import ActiveFault

if TYPE_CHECKING:
    import logging
    from collections.abc import Awaitable, Callable, Collection
    from pathlib import Path

    from podwire.cluster.spec.plan import ClusterPlan, NodePlan
    from podwire.cluster.state.retention import RetentionPolicy
    from podwire.cluster.supervisor.other_machines import OtherMachines, OthersView
    from podwire.cluster.supervisor.startup import Step
    from podwire.emulator.host.control.node_messages import PodReport
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus
    from podwire.emulator.host.sockets.control import Handler
    from podwire.emulator.net.faults import Fault
    from podwire.emulator.net.topology import State, Topology

# The backoff is reset for a component that ran this long.
STABLE_AFTER_S: Final = 10.0
# If a component crashes this often with the same error while the cluster starts, the start fails
# early and not only after the timeout: there is a bug, most likely in a new pod network or image.
MAX_SAME_CRASHES: Final = 5
# Requested forks that are not confirmed; the limit keeps the channel's buffers small.
MAX_FORKS_IN_FLIGHT: Final = 16
# How often processes are polled whose parent, the zygote, died; they end within milliseconds.
ORPHAN_POLL_S: Final = 0.02
_DISK_FULL: Final = (os.strerror(errno.ENOSPC), os.strerror(errno.EDQUOT))


class Supervisor:
    """Runs one cluster until ``stop`` is called."""

    def __init__(
        self,
        plan: ClusterPlan,
        channel: socket.socket,
        log: logging.Logger,
        on_progress: Callable[[Step], None],
        lifetime: Lifetime | None = None,
        credentials: Callable[[], Awaitable[None]] | None = None,
        *,
        listener: socket.socket | None = None,
    ) -> None:
        """``channel`` is the socket that ``start_zygote`` has returned.

        ``on_progress`` is called while the cluster starts: when a component becomes ready, and
        periodically.  ``lifetime`` is only shown in the status; the caller checks it and calls
        ``stop``.  ``credentials`` returns when the files exist that all components but etcd need.
        ``listener`` is the API server's socket, where clients wait while that server restarts.
        """
        self._listener = listener
        # The zygote's plan is the first one.
        self.plan = self._first_plan = plan
        self._channel = channel
        self._requests, self._reports = RequestWriter(channel), Reassembler()
        self._log = log
        self._lifetime = lifetime or Lifetime()
        names = [*plan.roles, *(node.spec.name for node in plan.nodes)]
        self.components = {name: ComponentState(name) for name in names}
        self.faults = FaultState()
        self._changed = asyncio.Event()
        self._stopping = asyncio.Event()
        self._up = False
        self._start = Start(
            plan,
            self.components,
            on_progress,
            credentials,
            spawn=self.spawn,
            until=self._until,
            wake=self._changed.set,
        )
        # Why it stops; the first reason counts, unless the user takes it down later.
        self.end: End | None = None
        self._failure: str | None = None
        # Why the cluster no longer accepts this machine; see ``reject``.
        self.rejection: str | None = None
        # The error of a component that keeps crashing during the start.
        self._crash_loop: str | None = None
        # What the zygote could not do for any component.
        self._broken: PodwireError | None = None
        self._restarts: dict[str, asyncio.TimerHandle] = {}
        self._to_fork: deque[ComponentState] = deque()
        self._forks_in_flight = 0
        # True once the zygote has died, after which nothing reports the exit of a component.
        self._orphaned = False
        self._tasks: set[asyncio.Task[None]] = set()
        self.laptop: NodePlan | None = None
        # Set before ``run``, in a cluster on many machines.
        self.machines: OtherMachines | None = None
        self.topology = LiveTopology(self._observe, FaultTimes(self._own_faults, time.time))

    async def run(
        self,
        on_up: Callable[[], None],
        on_down: Callable[[], None] = lambda: None,
        retention: RetentionPolicy | None = None,
        until_usable: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Start all components, call ``on_up``, wait for ``stop``, call ``on_down``, and stop them.

        Raises UsageError with a component's error if the cluster cannot start, PodwireError if it
        failed later.  ``retention`` decides whether other machines must learn of the end.
        ``until_usable`` is awaited when all components are ready.
        """
        loop = asyncio.get_running_loop()
        self._channel.setblocking(False)
        loop.add_reader(self._channel, self._read)
        machines = self.machines
        handlers: dict[str, Handler] = {
            SupervisorMethod.STATUS: self._serve_status,
            SupervisorMethod.DOWN: self._serve_down,
            SupervisorMethod.STOP: self._serve_stop,
            SupervisorMethod.RESTART: self._serve_restart,
            SupervisorMethod.FAIL: self._serve_fail,
            SupervisorMethod.HEAL: self._serve_heal,
            SupervisorMethod.TOPOLOGY_EVENTS: self.topology.serve,
            SupervisorMethod.SET_FAULTS: self._set_faults,
            SupervisorMethod.SET_FLOATING: self.topology.set_floating,
            **ProcessChanges(self, self._log).handlers,
        }
        server = ControlServer(machines.extend(handlers) if machines else handlers, self._log)
        try:
            await server.listen(str(self.plan.socket("supervisor")))
            if machines is not None:
                machines.start()
            await self._start.run(machines)
            if until_usable is not None and not self._stopping.is_set():
                await self._start.until_done(until_usable())
            if not self._stopping.is_set():
                self._up = True
                self._lifetime.begin()
                on_up()
                if machines is not None:
                    machines.report_ready()
            await self._stopping.wait()
            if self.rejection is not None:
                raise UsageError(self.rejection)
            if self._failure is not None:
                raise PodwireError(f"{self._failure}; the cluster is down")
        finally:
            on_down()
            if machines is not None:
                await machines.close(retention)
            await self._stop_all()
            loop.remove_reader(self._channel)
            self._requests.close()
            await server.close()

    @property
    def was_up(self) -> bool:
        """True since all components have been ready simultaneously."""
        return self._up

    def stop(self, end: End = End.SIGNAL) -> None:
        """Make ``run`` stop the cluster; safe to call from a signal handler."""
        if self.end is None or end is End.DOWN:
            self.end = end
        self._stopping.set()
        self._changed.set()

    def fail(self, failure: str) -> None:
        """Stop the cluster and make ``run`` raise a PodwireError."""
        self._failure = failure
        self._log.error("%s", failure)
        self.stop(End.FAILURE)

    def reject(self, reason: str) -> None:
        """Stop a machine that the cluster no longer accepts; ``run`` raises a UsageError."""
        if not self._stopping.is_set():
            self.rejection = reason
            self.fail(reason)

    async def _until(self, is_met: Callable[[], bool]) -> bool:
        """Wait for a step of the start; False if the cluster stops.  Raises what makes it fail."""
        while not (self._stopping.is_set() or is_met()):
            if self._failure is not None:
                raise UsageError(self._failure)
            if self._broken is not None:
                raise self._broken
            if self._crash_loop is not None:
                raise PodwireError(self._crash_loop)
            self._changed.clear()
            await self._changed.wait()
        return not self._stopping.is_set()

    def spawn(self, state: ComponentState) -> None:
        """Have the zygote start a component's process."""
        self._restarts.pop(state.component, None)
        if state.is_leaving or self._stopping.is_set():
            return
        state.ready, state.is_forking = False, True
        self._to_fork.append(state)
        self.topology.update()
        self._fork_next()

    async def restart_outdated(self, state: ComponentState) -> None:
        """Replace the process of a machine that has another network than the plan."""
        while state.is_forking and not self._stopping.is_set():
            self._changed.clear()
            await self._changed.wait()
        # Without a process, its next start is due anyway.
        if not (state.is_outdated and state.pid) or state.fault or state.is_restarting:
            return
        state.ready, state.is_restarting = False, True
        self.topology.update()
        try:
            await self.end_processes([state])
        finally:
            state.is_restarting = False
        if not state.fault:
            self.spawn(state)

    def cancel_restart(self, component: str) -> None:
        """Leave a component that has exited stopped."""
        if (restart := self._restarts.pop(component, None)) is not None:
            restart.cancel()

    def _fork_next(self) -> None:
        while self._to_fork and self._forks_in_flight < MAX_FORKS_IN_FLIGHT:
            state = self._to_fork.popleft()
            self._forks_in_flight += 1
            state.started_at = time.monotonic()
            log = str(self.plan.log(state.component))
            request: dict[str, Any] = {"spawn": state.component, "log": log}
            state.is_outdated = False
            if self.plan.spec.installable:
                request["network"] = self.plan.spec.network.name
            if state.waits_at_barrier and self._start.is_at_barrier:
                request["gathers"] = True
            if state.node is not None:
                request["node"] = state.node
            elif state.component not in self.plan.roles and not self._start.includes(state):
                request["changes"] = changes(self._first_plan, self.plan)
            self._requests.send(request)

    def _read(self) -> None:
        while True:
            try:
                data = self._channel.recv(READ_BYTES)
            except BlockingIOError:
                if not self._stopping.is_set():
                    self.topology.update()
                return
            except ConnectionResetError:
                data = b""  # the zygote died before it read the last message
            if not data:
                self._orphaned = True
                asyncio.get_running_loop().remove_reader(self._channel)
                self.fail("the parent process of the cluster's components died")
                return
            for message in self._reports.feed(data):
                self._handle(message)

    def _handle(self, message: dict[str, Any]) -> None:
        match message:
            case {"spawned": component, "pid": pid}:
                self._forks_in_flight -= 1
                if component in self.components:
                    self.components[component].pid = pid
                    self.components[component].is_forking = False
                else:  # its node has left since the request
                    os.kill(pid, signal.SIGKILL)
                self._fork_next()
            case {"ready": component} | {"failed": component} | {"exited": component} if (
                component not in self.components
            ):
                pass
            case {"ready": component, "pid": pid}:
                state = self.components[component]
                state.pid, state.ready = pid, True
                self._start.got_further(component)
            case {"advanced": component, "step": step}:
                self._start.component_advanced(component, step)
            case {"runs": component, "program": program}:
                self.components[component].programs[program["name"]] = program
            case {"failed": component, "error": error}:
                self.components[component].error = error
            case {"exited": component, "status": status}:
                self._exited(self.components[component], status)
            case {"broken": error, "usage": usage}:
                self._broken = UsageError(error) if usage else PodwireError(error)
            case _:
                self._log.warning("unexpected message %r", message)
        self._changed.set()

    def _exited(self, state: ComponentState, status: int) -> None:
        """Restart an exited component with backoff, unless the exit was intended or is fatal."""
        code = os.waitstatus_to_exitcode(status)
        how = how_ended(code)
        state.pid, state.ready = 0, False
        state.programs.clear()
        if self._stopping.is_set() or state.is_leaving or state.is_restarting:
            return
        if state.fault:
            state.last_exit, state.error = f"{how}: podwire {state.fault}", ""
            return
        error, state.error = state.error, ""
        is_final = code == 2 and error and not any(text in error for text in _DISK_FULL)
        if is_final and state.component == "gateway" and not self.plan.runs_servers:
            self.reject(error)
            return
        if not self._up and code == 2 and error:
            # 2 means bad input (a port in use, an unwritable directory): a restart cannot help.
            self._failure = f"{state.component}: {error}"
            return
        exit_ = f"{how}: {error}" if code > 0 and error else how
        self._report_death(state.component)
        state.repeated_exits = state.repeated_exits + 1 if exit_ == state.last_exit else 1
        state.last_exit = exit_
        if not self._up and error and state.repeated_exits == MAX_SAME_CRASHES:
            self._crash_loop = f"{state.component} crashed {MAX_SAME_CRASHES} times with {error}"
            return
        wait_s = state.backoff_s
        if time.monotonic() - state.started_at >= STABLE_AFTER_S:
            wait_s, state.backoff_s = 0.0, RESTART.initial_s
        self._log.warning(
            "%s exited (%s), restarting in %.1f s", state.component, state.last_exit, wait_s
        )
        state.restarts += 1
        self._restarts[state.component] = asyncio.get_running_loop().call_later(
            wait_s, self.spawn, state
        )
        state.backoff_s = RESTART.after(state.backoff_s)

    def _report_death(self, name: str) -> None:
        """Have the other nodes' connections to a node reset, as its kernel died with its programs.

        On a real node the kernel lives on and resets them.
        """
        ips = [
            ip for each in self.plan.nodes if each.spec.name == name for ip in each.spec.addresses
        ]
        if not ips or not self._up:
            return
        task = asyncio.create_task(
            reset_connections(self.node_sockets(), ips, time.monotonic()), name=f"{name}.died"
        )
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def node_sockets(self) -> list[Path]:
        """The control sockets of nodes that answer."""
        names = [node.spec.name for node in self.plan.nodes]
        return [self.plan.socket(name) for name in names if self.components[name].ready]

    async def _stop_all(self) -> None:
        self._stopping.set()
        self._to_fork.clear()
        for state in self.components.values():
            state.end_slowness()
        for handle in self._restarts.values():
            handle.cancel()
        self._restarts.clear()
        if self.plan.is_disposable:
            for state in self.components.values():
                if state.pid and state.fault:
                    kill_with_programs(state.pid)
                elif state.pid:
                    signal_component(state.pid, signal.SIGKILL)
        nodes = [node.spec.name for node in self.plan.nodes]
        for group in ([LAPTOP, *nodes], ["controlplane"], SPANNING_ROLES, ["etcd"]):
            await self.end_processes(
                [self.components[name] for name in group if name in self.components]
            )

    async def end_processes(self, states: list[ComponentState]) -> None:
        """Send SIGTERM, and SIGKILL after the grace period."""
        for number, grace_s in ((signal.SIGTERM, STOP_GRACE_S), (signal.SIGKILL, STOP_GRACE_S)):
            signalled: set[int] = set()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(grace_s):
                    while any(state.pid for state in states):
                        # In the loop, since a fork may be confirmed late.
                        for state in states:
                            if state.pid and state.pid not in signalled:
                                signalled.add(state.pid)
                                if state.fault:
                                    kill_with_programs(state.pid)
                                    continue
                                with contextlib.suppress(ProcessLookupError):
                                    os.kill(state.pid, number)
                                    os.kill(state.pid, signal.SIGCONT)
                        self._changed.clear()
                        if self._orphaned:
                            await self._poll_orphans(states)
                        else:
                            await self._changed.wait()
            if not any(state.pid for state in states):
                return

    async def _poll_orphans(self, states: list[ComponentState]) -> None:
        """Detect which processes have exited; normally the zygote reports it."""
        for state in states:
            if state.pid and has_ended(state.pid):
                state.pid, state.ready = 0, False
        await asyncio.sleep(ORPHAN_POLL_S)

    async def _serve_status(self, call: Call) -> ClusterStatus:
        return self.status()

    async def _serve_down(self, call: Call) -> None:
        self.stop(End.DOWN)

    async def _serve_stop(self, call: Call) -> None:
        self.stop(End.STOP)

    async def _serve_restart(self, call: Call) -> int:
        """Kill one component with SIGKILL, so that it is restarted; returns its pid."""
        state = self._component(call)
        if state.injected is not None and state.fault:
            raise UsageError(state.injected.with_remedy())
        if not state.pid:
            raise UsageError(f"{state.component} is not running")
        os.kill(state.pid, signal.SIGKILL)
        return state.pid

    def _component(self, call: Call) -> ComponentState:
        name = call.param("role", str)
        if name not in self.components:
            raise UsageError(
                f"unknown component {name!r} (available: {', '.join(self.components)})"
            )
        return self.components[name]

    async def _serve_fail(self, call: Call) -> None:
        """Inject a fault into one component's process until it is healed."""
        state, fault = self._component(call), call.param("fault", str)
        kinds = (CRASH, POWEROFF, HANG, SLOW)
        if fault not in kinds:
            raise UsageError(f"unknown fault {fault!r} (available: {', '.join(kinds)})")
        if not self._up:
            raise UsageError(f"cluster {self.plan.spec.name!r} is still starting")
        if state.injected is not None:
            raise UsageError(state.injected.with_remedy())
        delay_s = call.param("delay_s", float) if fault == SLOW else 0.0
        state.injected = ProcessFault(fault, state.component, delay_s=delay_s)
        self._log.info("%s", state.injected)
        if fault == SLOW:
            slowing = slow_down(lambda: state.pid, delay_s)
            state.slowing = asyncio.create_task(slowing, name=f"{state.component}.slow")
            self.topology.update()
            return
        self.cancel_restart(state.component)
        self.topology.update()
        if state.pid:
            state.frozen = await begin_fault(fault, state.pid, self.plan.socket(state.component))
        if self._listener is not None and (state.component, fault) == ("controlplane", "crash"):
            with contextlib.suppress(OSError):
                self._listener.shutdown(socket.SHUT_RDWR)

    async def _set_faults(self, call: Call) -> list[PodReport]:
        """Take note of the faults of links and programs; the nodes apply them."""
        self.faults.observe(call.param("message", dict))
        self.topology.update()
        return []

    async def _serve_heal(self, call: Call) -> None:
        """Heal one component, alongside the others in ``healing``; returns when it is ready.

        While a fault stops a server that it needs, it cannot get ready, and is only started.
        """
        state = self._component(call)
        needed = {*SERVERS} - {state.component, *call.param("healing", list, [])}
        state.end_slowness()
        self.topology.update()
        if state.injected is None:
            return
        self._log.info("%s is healed", state.component)
        if state.injected.keeps_state and state.pid and not state.is_outdated:
            resume(state.pid, state.frozen)
            state.injected = None
            self.topology.update()
        else:
            # The caller stops waiting for a machine that is cut off.
            await shielded(self._restart_healed(state))
        while not (state.ready or state.fault or state.is_leaving or self._stopping.is_set()):
            if self._lacks_server(needed):
                return
            self._changed.clear()
            await self._changed.wait()

    async def _restart_healed(self, state: ComponentState) -> None:
        await self.end_processes([state])
        if state.fault:  # not healed concurrently
            state.injected, state.backoff_s = None, RESTART.initial_s
            self.spawn(state)

    @property
    def _others(self) -> OthersView | None:
        return None if self.machines is None else self.machines.view

    def _lacks_server(self, needed: Collection[str]) -> bool:
        """Return whether a fault stops one of these servers, so that no node can become ready."""
        if self._others is not None and self._others.has_failed(needed):
            return True
        return any(name in self.components and self.components[name].fault for name in needed)

    async def until_started(self, state: ComponentState, needed: Collection[str] = ()) -> None:
        """Wait for a component that was added; raises PodwireError if it only crashes.

        Returns early while a fault stops one of the ``needed`` servers.
        """
        while not (state.ready or self._stopping.is_set() or self._lacks_server(needed)):
            if state.repeated_exits >= MAX_SAME_CRASHES:
                raise PodwireError(
                    f"{state.component} does not start: {state.last_exit} "
                    f"({suggest('logs', state.component)})"
                )
            self._changed.clear()
            await self._changed.wait()

    def _with_laptop(self) -> ClusterPlan:
        plan = self.plan
        laptop = self.laptop or (self._others.laptop(plan) if self._others else None)
        return plan if laptop is None else replace(plan, nodes=(*plan.nodes, laptop))

    def state_of(self, component: ComponentState) -> State:
        """Return a component's state in the topology, without regard to its fault."""
        if component.is_leaving:
            return "stopping"
        if component.ready:
            return "running"
        return "crashed" if component.component in self._restarts else "starting"

    def _own_faults(self) -> list[Fault]:
        """Return the active faults, except those of other machines' components."""
        injected = [each.injected for each in self.components.values() if each.injected is not None]
        return [*self.faults.faults, *injected]

    def _observe(self) -> Topology:
        states, remote = self._others.states() if self._others else ({}, [])
        failed = [*remote]
        for name, component in self.components.items():
            states[name] = self.state_of(component)
            if component.injected is not None:
                failed.append(ActiveFault(component.injected))
        hung = hung_nodes(self.plan, (each.fault for each in failed))
        faults = [*self.faults.active(hung), *failed]
        return with_state(self._with_laptop().topology, states, faults)

    def status(self) -> ClusterStatus:
        """The document that ``podwire status -o json`` prints."""
        plan, topology = self._with_laptop(), self.topology.current()
        view = self._others
        components = self.components if view is None else view.components() | self.components
        status = status_document(plan, components, topology, self._lifetime, is_up=self._up)
        self.topology.fault_times.add_to(status)
        return status if view is None else view.add_machines(status, self.components)
