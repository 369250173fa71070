"""The control methods of a node for probes and traces."""

from __future__ import annotations

import asyncio
import functools
from dataclasses import asdict, replace
from typing import TYPE_CHECKING, Any, Final, cast

from podwire.agents.node.control.probing import probes
from podwire.agents.node.control.probing.probes import Probe
from podwire.agents.node.core.probe_periods import ProbePeriods
from podwire.agents.node.core.probe_samples import ProbeSamples
from podwire.emulator.base.control_methods import NodeMethod
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.net.addr import parse_address
from podwire.emulator.net.aio.stack import StackNetwork

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.agents.node.control.probing.server_watch import ServerWatch
    from podwire.agents.node.services import Services
    from podwire.emulator.host.control.node_messages import (
        Backends,
        LookupOutcome,
        PlannedProbe,
        ProbeOutcome,
        RequestOutcome,
    )
    from podwire.emulator.host.control.server_calls import Served
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.host.sockets.control import Call, Handler
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.sock.ping import PingSocket
    from podwire.emulator.net.stack.trace import ProbeMtus, TraceBuffer
    from podwire.emulator.net.step_groups import StepGroup

# Pings planned but not sent.
MAX_PLANNED_PINGS: Final = 512
# Traces and held connections of all callers together.
MAX_LEASES: Final = 1024
# A response takes no further trace beyond this; a routing loop would exceed the size of a message.
MAX_COLLECTED_STEPS: Final = 8192
# Probes whose path MTUs are kept for their next, smaller packet.
MAX_PROBES_WITH_MTUS: Final = 256
# How long a trace or a connection outlives its probe's timeout, if the caller has gone.
LEASE_S: Final = 60.0
# Probes are sent sequentially, so that they do not delay each other, until one has no response
# within HEAD_START_S, or IN_TURN_S have passed; then the rest are sent concurrently.
HEAD_START_S: Final = 0.25
IN_TURN_S: Final = 1.5

_Key = tuple[str, int, int, bytes]


def _counts_as_probing[T](
    handler: Callable[[Tracer, Call], Awaitable[T]],
) -> Callable[[Tracer, Call], Awaitable[T]]:
    """Add the time that a handler takes to its tracer's ``periods``."""

    @functools.wraps(handler)
    async def timed(tracer: Tracer, call: Call) -> T:
        with tracer.periods.probing():
            return await handler(tracer, call)

    return timed


class Tracer:
    """Probes and traces of one kernel; several callers can use it at the same time."""

    def __init__(self, kernel: Kernel, env: RoleEnv, services: Services) -> None:
        self._kernel, self._env, self._services = kernel, env, services
        self._pings: dict[tuple[str, int], PingSocket] = {}
        self._traces: dict[_Key, TraceBuffer] = {}
        self._watches: dict[_Key, ServerWatch] = {}
        self.periods = ProbePeriods(env.clock.time)
        self.samples = ProbeSamples()
        self._path_mtus: dict[_Key, ProbeMtus] = {}
        self._leases: dict[_Key, tuple[asyncio.TimerHandle, Callable[[], None]]] = {}

    def handlers(self) -> dict[str, Handler]:
        """Return the handlers by method, for the control server."""
        return {
            NodeMethod.PROBE_PLAN: self.probe_plan,
            NodeMethod.PROBE: self.probe,
            NodeMethod.TRACE_ARM_ALL: self.trace_arm_all,
            NodeMethod.PROBE_ALL: self.probe_all,
            NodeMethod.TRACE_COLLECT_ALL: self.trace_collect_all,
            NodeMethod.PROBE_LOOKUP: self.probe_lookup,
            NodeMethod.PROBE_REQUEST: self.probe_request,
            NodeMethod.PROBE_BACKENDS: self.probe_backends,
            NodeMethod.PROBE_HOLD: self.probe_hold,
            NodeMethod.PROBE_FULL_SIZE: self.probe_full_size,
            NodeMethod.PROBE_RELEASE: self.probe_release,
            NodeMethod.PROBE_HAS_CALLED: self.probe_has_called,
            NodeMethod.PROBE_WATCH: self.probe_watch,
            NodeMethod.PROBE_WATCHED: self.probe_watched,
            NodeMethod.PROBE_PERIOD: self.probe_period,
            NodeMethod.PROBE_SAMPLES: self.probe_samples,
        }

    async def probe_period(self, call: Call) -> None:
        """Serve ``NodeClient.probe_period``."""
        self.periods.add(call.param("duration_s", float))

    async def probe_samples(self, call: Call) -> None:
        """Serve ``NodeClient.probe_samples``."""
        filters = [_parse(each).filter() for each in call.param("probes", list)]
        self.samples.mark(filters, self._env.clock.monotonic())

    # Traces

    async def trace_arm_all(self, call: Call) -> float:
        """Serve ``NodeClient.trace_arm_all``."""
        for each in call.param("probes", list):
            self._arm(_parse(each), call.param("timeout_s", float))
        return self._kernel.clock()

    async def trace_collect_all(self, call: Call) -> list[list[StepGroup]]:
        """Serve ``NodeClient.trace_collect_all``."""
        found: list[list[StepGroup]] = []
        count = 0
        for each in call.param("probes", list):
            if count >= MAX_COLLECTED_STEPS:
                break
            groups = self._collect(_key(_parse(each)))
            count += sum(len(members) for _, members in groups)
            found.append(groups)
        return found

    def _arm(self, probe: Probe, timeout_s: float) -> None:
        key = _key(probe)
        self._lease(key, timeout_s, lambda: self._disarm(key))
        trace = self._traces[key] = self._kernel.trace_arm(probe.filter())
        trace.path_mtus = self._path_mtus.pop(key, {})

    def _disarm(self, key: _Key) -> None:
        trace = self._traces.pop(key)
        trace.disarm()
        if any(trace.path_mtus.values()):
            if len(self._path_mtus) >= MAX_PROBES_WITH_MTUS:
                del self._path_mtus[next(iter(self._path_mtus))]
            self._path_mtus[key] = trace.path_mtus

    def _collect(self, key: _Key) -> list[StepGroup]:
        trace = self._traces.get(key)
        self._release(key)
        return [] if trace is None else trace.take_groups()

    def _lease(self, key: _Key, timeout_s: float, end: Callable[[], None]) -> None:
        self._release(key)
        if len(self._leases) >= MAX_LEASES:
            raise PodwireError(f"{self._kernel.hostname} has too many running traces; try again")
        timer = asyncio.get_running_loop().call_later(timeout_s + LEASE_S, self._release, key)
        self._leases[key] = timer, end
        self.periods.begin()

    def _release(self, key: _Key) -> None:
        if lease := self._leases.pop(key, None):
            timer, end = lease
            timer.cancel()
            end()
            self.periods.end()

    def _namespace_of(self, address: str) -> NetNs:
        """Return the namespace of a source address, even if its pod has lost the address."""
        try:
            return probes.namespace_of(self._kernel, parse_address(address))
        except UsageError:
            kubelet = self._services.kubelet
            for worker in kubelet.workers.values() if kubelet else ():
                if worker.sandbox is not None and address in worker.sandbox.ips:
                    return worker.sandbox.ns
            raise

    # Single packets

    async def probe_plan(self, call: Call) -> PlannedProbe:
        """Serve ``NodeClient.probe_plan``."""
        src = call.param("src", str)
        domain = self._services.config.cluster_domain
        question = call.param("question", str, "").replace(".svc.cluster.local", f".svc.{domain}")
        request = {
            "src": src,
            "dst": call.param("dst", str),
            "port": call.param("port", int),
            "udp": call.param("udp", bool, False),
            "question": question,
        }
        parse_address(request["dst"])
        ns = self._namespace_of(src)
        sock = None
        if not request["port"]:
            if len(self._pings) >= MAX_PLANNED_PINGS:
                self._pings.pop(next(iter(self._pings))).close()
            sock = ns.sockets.ping_open()
            self._pings[src, sock.ident] = sock
        return _planned(probes.plan(request, self._env.rng, sock))

    @_counts_as_probing
    async def probe(self, call: Call) -> ProbeOutcome:
        """Serve ``NodeClient.probe``."""
        probe = _parse(call.param("probe", dict))
        return await self._send(probe, float(call.param("timeout_s", float, 1.0)))

    @_counts_as_probing
    async def probe_all(self, call: Call) -> list[ProbeOutcome]:
        """Serve ``NodeClient.probe_all``."""
        planned = [_parse(each) for each in call.param("probes", list)]
        timeout_s = call.param("timeout_s", float)
        until = self._env.clock.monotonic() + IN_TURN_S
        tasks: list[asyncio.Task[ProbeOutcome]] = []
        is_in_turn = True
        try:
            for probe in planned:
                tasks.append(asyncio.create_task(self._send(probe, timeout_s), name="probe.send"))
                if is_in_turn:
                    await asyncio.wait(tasks[-1:], timeout=HEAD_START_S)
                    is_in_turn = tasks[-1].done() and self._env.clock.monotonic() < until
            return await asyncio.gather(*tasks)
        finally:
            for task in tasks:
                task.cancel()

    async def _send(self, probe: Probe, timeout_s: float) -> ProbeOutcome:
        ns = self._namespace_of(probe.src)
        began = self._env.clock.monotonic()
        if probe.kind == "tcp":
            result = await probes.send_tcp(ns, probe, timeout_s)
        elif probe.kind == "udp":
            result = await probes.send_udp(ns, probe, timeout_s)
        else:
            sock = self._pings.pop((probe.src, probe.ident), None)
            if sock is None:
                raise UsageError(
                    "unknown probe: it was not registered on this node, or newer probes have "
                    "replaced it"
                )
            try:
                result = await probes.send_ping(sock, probe, timeout_s)
            finally:
                sock.close()
        return {
            "ok": result.ok,
            "text": result.text,
            "answered": result.answered,
            "round_trip_s": self._env.clock.monotonic() - began if result.answered else None,
            "failure": result.failure,
        }

    # As the client's programs; few nodes need this code.

    @_counts_as_probing
    async def probe_lookup(self, call: Call) -> LookupOutcome | None:
        """Serve ``NodeClient.probe_lookup``."""
        from podwire.agents.node.control.probing.client_probes import from_hosts, look_up
        from podwire.agents.node.control.state.dns_state import pod_resolver

        kubelet = self._services.kubelet
        worker = kubelet and kubelet.find(call.param("namespace", str), call.param("pod", str))
        if kubelet and worker and (resolver := pod_resolver(worker, kubelet.config, self._env.rng)):
            name, version = call.param("name", str), call.param("version", int, 4)
            if not call.param("hosts_only", bool) or from_hosts(resolver, name, version):
                timeout_s, ids = call.param("timeout_s", float), call.param("ids", list, [])
                return await look_up(resolver, name, timeout_s, version, ids)
        return None

    @_counts_as_probing
    async def probe_request(self, call: Call) -> RequestOutcome:
        """Serve ``NodeClient.probe_request``."""
        from podwire.agents.node.control.probing.client_probes import request

        ns = self._namespace_of(call.param("src", str))
        network = StackNetwork(ns)
        network.iss = call.param("number", int)
        return await request(
            network,
            (call.param("dst", str), call.param("port", int)),
            call.param("head", bytes),
            call.param("server_name", str),
            insecure=call.param("insecure", bool),
            timeout_s=call.param("timeout_s", float),
        )

    async def probe_backends(self, call: Call) -> Backends | None:
        """Serve ``NodeClient.probe_backends``."""
        from podwire.agents.node.control.probing.client_probes import controller_backends

        server = call.param("address", str), call.param("port", int)
        kubelet = self._services.kubelet
        return controller_backends(kubelet, server, call.param("urls", list)) if kubelet else None

    @_counts_as_probing
    async def probe_hold(self, call: Call) -> list[PlannedProbe]:
        """Serve ``NodeClient.probe_hold``."""
        from podwire.agents.node.control.probing import full_size

        probe, timeout_s = _parse(call.param("probe", dict)), call.param("timeout_s", float)
        ns = self._namespace_of(probe.src)
        connection = await full_size.connect(ns, probe, timeout_s)
        if connection is None:
            return []
        self._lease(_key(replace(probe, kind="held")), timeout_s, connection.abort)
        return [_planned(each) for each in full_size.plan(connection, probe)]

    async def probe_full_size(self, call: Call) -> ProbeOutcome | None:
        """Serve ``NodeClient.probe_full_size``."""
        from podwire.agents.node.control.probing import full_size

        probe, timeout_s = _parse(call.param("probe", dict)), call.param("timeout_s", float)
        trace = self._traces.get(_key(probe))
        if trace is None:
            raise UsageError("unknown probe: its trace is not armed on this node")
        size, ok = await full_size.send(
            self._kernel, probe, trace, call.param("mtu", int), timeout_s
        )
        what = f"a packet of {size} bytes from {probe.src} to {probe.dst}"
        text = f"{what} is answered" if ok else f"small packets pass, but {what} is lost"
        if not size:
            return None
        return {"ok": ok, "text": text, "answered": ok, "round_trip_s": None, "failure": ""}

    async def probe_release(self, call: Call) -> None:
        """Serve ``NodeClient.probe_release``."""
        self._release(_key(replace(_parse(call.param("probe", dict)), kind="held")))

    # What a server does for a request

    async def probe_has_called(self, call: Call) -> bool:
        """Serve ``NodeClient.probe_has_called``."""
        from podwire.agents.node.control.probing.server_watch import may_have_called

        return may_have_called(self._namespace_of(call.param("address", str)))

    async def probe_watch(self, call: Call) -> None:
        """Serve ``NodeClient.probe_watch``."""
        from podwire.agents.node.control.probing.server_watch import ServerWatch

        probe = _parse(call.param("probe", dict))
        ns = self._namespace_of(call.param("address", str))
        key = _key(replace(probe, kind="watched"))
        self._lease(key, call.param("timeout_s", float), lambda: self._watches.pop(key).close())
        self._watches[key] = ServerWatch(ns, probe.number)

    async def probe_watched(self, call: Call) -> Served:
        """Serve ``NodeClient.probe_watched``."""
        key = _key(replace(_parse(call.param("probe", dict)), kind="watched"))
        watch = self._watches.get(key)
        if watch is None:
            raise UsageError("unknown probe: its server is not watched on this node")
        self._release(key)
        return watch.served()


def _key(probe: Probe) -> _Key:
    return probe.kind, probe.number, probe.ident, probe.token


def _planned(probe: Probe) -> PlannedProbe:
    return cast("PlannedProbe", {**asdict(probe), "description": probe.description})


def _parse(value: Any) -> Probe:
    return Probe.parse({key: each for key, each in value.items() if key != "description"})
