"""The traces, captures and fault injection of ``podwire.Cluster``."""

from __future__ import annotations

import contextlib
import functools
import os
from typing import TYPE_CHECKING

from podwire import features
from podwire.cluster.faults import disruptions
from podwire.cluster.faults.checks import check_impairment, ineffective_setting
from podwire.cluster.faults.misses import Effects, is_users
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import KINDS
from podwire.emulator.base.text.phrases import counted
from podwire.emulator.kube.apimachinery.objects import name_of, namespace_of
from podwire.emulator.kube.client.meta import controller_of, key_of
from podwire.emulator.kube.client.pod_references import locate_pod
from podwire.emulator.net.fault_settings import impairment_of, parse_setting
from podwire.emulator.net.faults import CRASH, LinkFault, ProcessFault
from podwire.testing import node_settings
from podwire.testing.blocks import (
    block,
    check_switches,
    check_text,
    fault,
    python_remedies,
)
from podwire.testing.cluster_objects import ClusterObjects
from podwire.testing.fault_effects import EffectCheck
from podwire.testing.journal import cluster_time
from podwire.testing.observed import Trace

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Sequence
    from contextlib import AbstractAsyncContextManager

    from podwire.cluster.faults.counts import FaultCount
    from podwire.cluster.faults.injector import Injector
    from podwire.diagnosis import all_changes, lasting_findings, matrix
    from podwire.diagnosis.core.model.change import Change
    from podwire.diagnosis.core.model.finding import Finding
    from podwire.diagnosis.core.probes.matrix import Matrix
    from podwire.emulator.base.fault_kinds import FaultKind
    from podwire.emulator.net.faults import Fault, Target
    from podwire.testing import schedule as schedules
    from podwire.testing.captured_packet import CapturedPacket
    from podwire.testing.injected_fault import InjectedFault
    from podwire.testing.schedule import Timetable
    from podwire.testing.serving.replica import Replica
else:
    all_changes = features.deferred("diagnosis.all_changes")
    lasting_findings = features.deferred("diagnosis.lasting_findings")
    matrix = features.deferred("diagnosis.matrix")
    schedules = features.deferred("testing.schedule")


class ClusterFaults(ClusterObjects):
    """Traces, captures and faults."""

    async def trace(
        self,
        source: str,
        target: str,
        *,
        udp: bool = False,
        namespace: str = "default",
        insecure: bool = False,
        ip_version: int | None = None,
    ) -> Trace:
        """Probe a target as a client would and return the ``Trace``, like ``podwire trace``.

        ``source`` is a pod, a workload such as ``deployment/shop``, or a node.  ``target`` is an IP
        address, a name, a pod, a workload, a Service or a node, followed by ``:PORT`` for TCP, or
        for UDP with ``udp=True``.  Without a port, the probe is a ping.  An http or https URL,
        ``ingress/NAME``, ``gateway/NAME`` or ``httproute/NAME`` is also requested;
        ``insecure=True`` accepts any certificate.  Objects are
        looked up in ``namespace``.  ``ip_version``, 4 or 6, chooses among the addresses of a name;
        the default is the family that a pod's libc prefers, or else the primary one.

        A failure is not an error: check ``Trace.delivered``.  Raises ``UsageError`` for a name that
        matches nothing, and ``PodwireError`` if the source's node does not respond.
        """
        check_switches(udp=udp, insecure=insecure)
        api = self._api.client
        for name in (source, target):
            check_text("trace", name, "pass one name")
        with python_remedies():
            traced = await self._machines.trace(
                api, namespace, source, target, udp, insecure, _checked(ip_version)
            )
            return Trace.of(traced)

    async def trace_matrix(
        self, *, namespace: str = "default", nodes: bool = False, ip_version: int | None = None
    ) -> Matrix:
        """Return who can reach whom, like ``podwire trace --matrix``.

        Each running pod of ``namespace`` probes its Services and pods.  With ``nodes=True``, the
        nodes, clients and routers ping each other instead.  ``ip_version`` is 4 or 6, by default
        the cluster's primary one.  Raises ``UsageError`` if no pod is running.
        """
        check_switches(nodes=nodes)
        api, machines = self._api.client, self._machines
        status = await machines.status()
        with python_remedies():
            return await matrix.trace_matrix(
                api,
                status,
                namespace=namespace,
                nodes=nodes,
                version=_checked(ip_version),
                transport=machines.transport,
            )

    async def diagnose(self, *, notes: bool = False, strict_probes: bool = False) -> list[Finding]:
        """Return the cluster's problems, the most likely cause first, like ``podwire diagnose``.

        No packet is sent: the causes are derived from the API's objects and the state of kernels
        and daemons.  The list is empty for a healthy cluster.  With ``notes``, it also has the
        unusual but valid states, such as stuck pods, which have ``is_note``.  With
        ``strict_probes``, a new container's failing probe is a finding immediately, instead of
        after two minutes.
        """
        machines = self._machines
        findings, _ = await lasting_findings.settled_findings(
            self._api.client, machines.status, machines.transport, strict_probes=strict_probes
        )
        for effects in machines.counted_faults.records:
            effects.was_diagnosed = True
        return [each for each in findings if notes or not each.is_note]

    async def changes(self) -> list[Change]:
        """Return what users and their programs have changed, like ``podwire changes``.

        The list is oldest first.  It has the changes of objects, the commands that have changed a
        machine or a pod, and the active faults.  The journal is bounded, and the changes of a
        component that does not respond are missing.
        """
        machines = self._machines
        listed = await all_changes.all_changes(
            self._api.client, await machines.status(), machines.transport
        )
        return listed.select()

    @block
    def capture(
        self, where: str, interface: str = "eth0", *, namespace: str = "default"
    ) -> AbstractAsyncContextManager[list[CapturedPacket]]:
        """Capture the IP packets of an interface during an ``async with`` block.

        ``where`` and ``namespace`` name a node or pod as for ``exec``; ``interface`` is one of its
        interfaces.
        The block receives a list of ``CapturedPacket``, which is complete after the block exits.

        Raises ``ApiError`` if the pod does not exist, ``UsageError`` for an unknown interface, and
        ``PodwireError`` if the node has crashed, hangs or is powered off.
        """
        check_text("capture", where, "pass one name")
        return self._capture(where, interface, namespace)

    @contextlib.asynccontextmanager
    async def _capture(
        self, where: str, interface: str, namespace: str
    ) -> AsyncGenerator[list[CapturedPacket]]:
        namespace, where = await locate_pod(self._api.client, where, namespace)
        async with self._machines.capture(self._api.client, namespace, where, interface) as packets:
            yield packets

    @fault
    def cut(
        self,
        near: str,
        far: str | None = None,
        *,
        one_way: bool = False,
        namespace: str = "default",
        may_miss: bool = False,
    ) -> AbstractAsyncContextManager[InjectedFault]:
        """Partition nodes or pods during an ``async with`` block, like ``podwire cut``.

        ``near`` and ``far`` are the two sides.  Each is a comma-separated list of either machines
        (nodes, clients, routers, racks, zones, ``controlplane``, ``etcd``) or pods, as in ``web``,
        ``deployment/web``, ``service/web`` or ``app=web``.  A name can start with ``NAMESPACE/``,
        and pods that match later are affected too.  Without ``far``, ``near`` is isolated from
        everything.  With ``one_way=True``, only packets from ``near`` to ``far`` are dropped.

        The block receives an ``InjectedFault``, which counts the matched packets.  Like every
        fault, it raises ``AssertionError`` if it has no effect, unless you pass ``may_miss=True``.
        """
        return self._inject_link("cut", near, far, may_miss, one_way=one_way, namespace=namespace)

    @fault
    def impair(
        self,
        near: str,
        far: str | None = None,
        *,
        loss: float | str = 0,
        delay: float | str = 0,
        jitter: float | str = 0,
        rate: int | str = 0,
        duplicate: float | str = 0,
        reorder: float | str = 0,
        corrupt: float | str = 0,
        mtu: int = 0,
        port: int = 0,
        one_way: bool = False,
        namespace: str = "default",
        may_miss: bool = False,
    ) -> AbstractAsyncContextManager[InjectedFault]:
        """Degrade a link during an ``async with`` block, like ``podwire impair``.

        The sides and the block's value are as for ``cut``.  ``loss``, ``duplicate``, ``reorder``
        and ``corrupt`` are percentages of the packets.  ``delay`` is the added latency and
        ``jitter`` its random variation, both in seconds; ``reorder`` needs one of them, because
        reordered packets skip the delay.  ``rate`` is a limit in bits per second.  Strings have the
        command line's units: ``"10%"``, ``"100ms"``, ``"500kbit"``.

        IP packets longer than ``mtu`` bytes are dropped silently.  ``port`` restricts the fault to
        one TCP or UDP port, and needs pods on one side.  The effects of nested blocks add up.
        """
        percentages = {"loss": loss, "duplicate": duplicate, "reorder": reorder, "corrupt": corrupt}
        others = {"delay": delay, "jitter": jitter, "rate": rate, "port": port, "mtu": mtu}
        settings = percentages | others
        impairment = impairment_of(settings)
        check_impairment(impairment)
        if not may_miss and (problem := ineffective_setting(impairment)):
            raise UsageError(problem)
        return self._inject_link(
            "impair", near, far, may_miss, one_way=one_way, namespace=namespace, **settings
        )

    async def reset(
        self,
        near: str,
        far: str | None = None,
        *,
        silent: bool = False,
        namespace: str = "default",
        may_miss: bool = False,
    ) -> int:
        """Reset established TCP connections, like ``podwire reset``, and return their number.

        ``near`` and ``far`` name the two ends as for ``cut``; a node includes its pods.  Both ends
        see ECONNRESET, and new connections work.  With ``silent=True``, neither end is notified and
        all later segments are lost, as after a failover or a NAT's timeout.
        """
        check_switches(silent=silent)
        return await self._act("reset", near, far, namespace, may_miss, silent=silent)

    async def _injector(self) -> Injector:
        injector = await self._machines.injector(self._api.client)
        injector.remember_in(self._machines.listings)
        injector.number_replicas_in(self._machines.replicas)
        return injector

    async def _act(
        self, name: str, near: str, far: str | None, namespace: str, may_miss: bool, *, silent: bool
    ) -> int:
        """Inject a kind of fault that happens once, and return its count."""
        __tracebackhide__ = True
        kind = KINDS[name]
        _check_targets(kind, near, far)
        with python_remedies():
            injector = await self._injector()
            link = await injector.plan_action(kind, near, far, namespace)
            label = f"silent {kind}" if silent else kind.name
            effects = Effects(name, f"{label} of {link.link}")
            async with self._effect_check(effects, may_miss):
                count = effects.count = await injector.act(kind, link, silent=silent)
                self._journal.add(f"{label}: {counted(count, kind.unit)} of {link.link}")
        return count

    def _effect_check(self, effects: Effects, may_miss: bool) -> EffectCheck:
        check_switches(may_miss=may_miss)
        return EffectCheck(self, self._injector, effects, may_miss=may_miss)

    @contextlib.asynccontextmanager
    async def _inject(
        self, name: str, target: str, may_miss: bool, /, **options: object
    ) -> AsyncGenerator[None]:
        """Keep a fault of a process, or an incident, active during the block."""
        __tracebackhide__ = True
        injector, faults = await self._plan(name, target, None, options)
        effects = Effects(name, f"{name} {target}", faults)
        if name == CRASH and effects.process is not None and effects.process.pods is not None:
            pods = await injector.pods_of([effects.process.pods])
            effects.count = sum(not disruptions.has_ended(pod) for pod in pods)
        async with self._effect_check(effects, may_miss) as check, self._active(injector, faults):
            yield
            check.note_held_work()
            if not effects.machines:  # those report only after their fault
                await check.conclude()

    @contextlib.asynccontextmanager
    async def _inject_link(
        self, name: str, near: str, far: str | None, may_miss: bool, /, **options: object
    ) -> AsyncGenerator[InjectedFault]:
        """Keep a link fault active during the block, and count its packets."""
        __tracebackhide__ = True
        injector, faults = await self._plan(name, near, far, options)
        counted_faults = self._machines.counted_faults
        (link,) = (each for each in injector.as_stored(faults) if isinstance(each, LinkFault))
        injected = await counted_faults.prepare([link])
        effects = Effects(name, str(link), faults, scope=link, ledger=injected._ledger)
        async with (
            self._effect_check(effects, may_miss) as check,
            self._active(injector, faults, injected._final_count),
        ):
            counted_faults.begin(injected)
            try:
                yield injected
            finally:
                await counted_faults.end(injected)
            await check.conclude()

    async def _plan(
        self, name: str, near: str, far: str | None, options: dict[str, object]
    ) -> tuple[Injector, Sequence[Fault]]:
        kind = KINDS[name]
        _check_targets(kind, near, options.get("nodes", far))
        injector = await self._injector()
        return injector, await injector.plan(kind, near, far, **options)

    @contextlib.asynccontextmanager
    async def _active(
        self,
        injector: Injector,
        faults: Sequence[Fault],
        count: Callable[[], FaultCount] | None = None,
    ) -> AsyncGenerator[None]:
        if any(isinstance(each, ProcessFault) and not each.program for each in faults):
            await self._machines.counted_faults.save()
        began_at = cluster_time()
        with contextlib.ExitStack() as stack:
            crashed = await self._crashed_by(faults, injector)
            for replica, with_node in crashed:
                stack.enter_context(replica.crashing(with_node=with_node))
            for replica, _ in crashed:
                await replica.until_flushed()
            await injector.add(faults)
        try:
            kills = any(isinstance(each, ProcessFault) and not each.keeps_state for each in faults)
            with self._journal.fault(
                "; ".join(map(str, faults)), began_at, kills=kills, count=count
            ):
                yield
        finally:
            await (await self._injector()).heal(faults)

    async def _crashed_by(
        self, faults: Sequence[Fault], injector: Injector
    ) -> list[tuple[Replica, bool]]:
        """Return the served programs that faults crash, and whether their node crashes too."""
        pods, nodes = set(), set()
        for each in faults if self._served else ():
            if isinstance(each, ProcessFault) and each.kind == CRASH:
                if each.pods is not None:
                    found = await injector._resolver.pods_of(each.pods)
                    pods |= {(each.pods.namespace, pod["metadata"]["name"]) for pod in found}
                elif not each.program:
                    nodes.add(each.machine)
        return [
            (replica, node in nodes)
            for (namespace, pod, node, _), replica in self._served.items()
            if (namespace, pod) in pods or node in nodes
        ]

    @fault
    def crash(
        self, machine: str, *, namespace: str = "default", one: bool = False, may_miss: bool = False
    ) -> AbstractAsyncContextManager[None]:
        """Kill a node, server, program or pod, and restart it when the ``async with`` block exits.

        ``machine`` names machines or pods as for ``cut``, or a program: ``dns``, ``kube-proxy`` (on
        all nodes), or a daemon such as ``node-1/kubelet`` or ``tor-0/bird``.  A workload, Service
        or selector means all its pods, or with ``one=True`` the one that ``exec`` would choose.

        A pod's containers exit with code 137 and close their connections, as killed processes do.
        The connections of a node are reset.

        Raises ``PodwireError`` if a restarted process is not ready within 60 seconds.
        """
        return self._inject("crash", machine, may_miss, namespace=namespace, one=one)

    @fault
    def poweroff(
        self, machine: str, *, may_miss: bool = False
    ) -> AbstractAsyncContextManager[None]:
        """Power off a node or server, and restart it when the ``async with`` block exits.

        This is like ``crash``, but the machine stops responding without resetting its connections.
        ``machine`` cannot be a pod or a program.
        """
        return self._inject("poweroff", machine, may_miss)

    @fault
    def hang(
        self, machine: str, *, namespace: str = "default", one: bool = False, may_miss: bool = False
    ) -> AbstractAsyncContextManager[None]:
        """Freeze a node, server, program or pod until the ``async with`` block exits.

        It stops responding but keeps its state.  The arguments are as for ``crash``.
        """
        return self._inject("hang", machine, may_miss, namespace=namespace, one=one)

    @fault
    def slow(
        self,
        machine: str,
        *,
        delay: float | str = 0.5,
        namespace: str = "default",
        one: bool = False,
        may_miss: bool = False,
    ) -> AbstractAsyncContextManager[None]:
        """Delay the responses of a node, server, program or pod during an ``async with`` block.

        ``delay`` is the maximum added latency, in seconds or as a string such as ``"2s"``, up to 60
        s.  The other arguments are as for ``crash``.
        """
        delay_s = parse_setting("delay", delay)
        return self._inject("slow", machine, may_miss, delay=delay_s, namespace=namespace, one=one)

    @fault
    def incident(
        self,
        name: str,
        nodes: str | None = None,
        *,
        probability: float | str = 100,
        may_miss: bool = False,
    ) -> AbstractAsyncContextManager[None]:
        """Give nodes a kernel bug during an ``async with`` block, like ``podwire incident``.

        ``name`` is ``dns-race``, ``snat-race``, ``vxlan-checksum`` or ``invalid-reset``.
        ``nodes`` is a comma-separated list; the default is all nodes, including those added later.
        ``probability`` is the percentage of the susceptible packets that trigger the bug.  In
        nested blocks, the innermost one applies.  A test of a fix, in which no packet triggers the
        bug, needs ``may_miss=True``.

        Raises ``UsageError`` for an unknown name or node, or a probability out of range.
        """
        return self._inject("incident", name, may_miss, nodes=nodes, probability=probability)

    async def delete_pod(
        self, name: str, *, namespace: str = "default", may_miss: bool = False
    ) -> str | None:
        """Delete one pod gracefully, like ``kubectl delete pod --wait=false``; return its name.

        ``name`` and ``namespace`` name pods as for ``cut``.  Of several, the oldest is deleted.
        Only a controller recreates it.  If all are already terminating or gone, the test fails, or
        the result is None with ``may_miss=True``.

        Raises ``UsageError`` for an unknown name.
        """
        injector, target = await self._plan_disruption("delete_pod", name, namespace)
        pods = await injector._resolver.pods_of(target)
        effects = Effects("delete_pod", f"delete_pod {name}")
        async with self._effect_check(effects, may_miss):
            pod = await disruptions.delete_oldest(self._api.client, pods)
            effects.count = int(pod is not None)
        if pod is None:
            return None
        self._note_disrupted("delete_pod: deleted", pod)
        return name_of(pod)

    async def rollout_restart(
        self, name: str, *, namespace: str = "default", may_miss: bool = False
    ) -> None:
        """Start to replace the pods of a workload, like ``kubectl rollout restart``.

        ``name`` is a Deployment, StatefulSet or DaemonSet, such as ``deployment/web``.  It must not
        be paused, partitioned or updated ``OnDelete``.  ``wait`` returns when the rollout is
        complete.
        """
        injector, workload = await self._plan_disruption("rollout_restart", name, namespace)
        effects = Effects("rollout_restart", f"rollout_restart {name}")
        async with self._effect_check(effects, may_miss):
            effects.count = 0 if may_miss else len(await injector.pods_of([workload]))
            await disruptions.restart(self._api.client, workload, cluster_time())
            self._disrupted.add(workload)
            self._journal.add(f"rollout_restart: {workload.argument}")

    @fault
    @contextlib.asynccontextmanager
    async def drain(self, node: str, *, may_miss: bool = False) -> AsyncGenerator[None]:
        """Drain a node like ``kubectl drain`` during an ``async with`` block.

        The block starts when the node's pods begin to terminate, and uncordons the node at its end,
        unless it was already cordoned.  Evictions that a PodDisruptionBudget rejects are retried
        every 5 seconds.  Pods without a controller, and those of DaemonSets and sessions, stay.
        """

        async def is_chosen(pod: disruptions.Pod) -> bool:
            is_client = (namespace_of(pod), name_of(pod)) in self._chaos.client_pods
            if is_client or controller_of(pod) is None:
                return False
            return await self._machines.may_delete(self._api.client, dict(pod))

        _, target = await self._plan_disruption("drain", node, "default")
        effects, api = Effects("drain", f"drain {node}"), self._api.client

        def on_evict(pod: disruptions.Pod) -> None:
            self._note_disrupted("drain: evicted", pod)
            effects.count += is_users(key_of(pod)) or not effects.has_programs

        async with self._effect_check(effects, may_miss):
            with self._journal.fault(f"{node} is drained", cluster_time()):
                async with disruptions.draining(api, target.name, is_chosen, on_evict):
                    yield

    async def _plan_disruption(
        self, kind: str, name: str, namespace: str
    ) -> tuple[Injector, Target]:
        check_text(kind, name, "pass one name")
        with python_remedies():
            injector = await self._injector()
            return injector, await injector.plan_disruption(KINDS[kind], name, namespace)

    @functools.cached_property
    def _disrupted(self) -> set[Target]:
        """The workloads that have lost pods since the last ``chaos()`` block began."""
        return set()

    def _note_disrupted(self, what: str, pod: disruptions.Pod) -> None:
        self._journal.add(f"{what} pod {key_of(pod)}")
        if workload := disruptions.workload_of(pod):
            self._disrupted.add(workload)

    @fault
    def schedule(
        self, timetable: Timetable, *, may_miss: bool = False
    ) -> AbstractAsyncContextManager[None]:
        """Inject faults at scheduled times during an ``async with`` block.

        ``timetable`` is a YAML file, a multi-line YAML string, or a list of entries such as
        ``{"at": "5s", "for": "10s", "cut": ["web", "client"]}``.  Each entry names one of ``cut``,
        ``impair``, ``crash``, ``poweroff``, ``hang``, ``slow``, ``incident``, ``reset``,
        ``delete_pod``, ``rollout_restart`` and ``drain``, and may set that method's keyword
        arguments, in the command line's units.  ``at`` counts from the start of the block (default
        ``0s``).  Without ``for``, the fault lasts until the block exits.  A fault that follows
        another on the same target begins when that one has been healed, which can be later than
        ``at``.

        The end of the block fails if a fault had no effect or never began, unless ``may_miss`` is
        true.  If a fault cannot be injected, the block is cancelled and raises that error.
        """
        entries = schedules.read_timetable(timetable)
        if self._chaos.on_schedule is not None and isinstance(timetable, str | os.PathLike):
            # The pytest plugin also tries the nearby runs of a replay file.
            replacement = self._chaos.on_schedule(os.fspath(timetable))
            if replacement is not None:
                return replacement
        is_replay = schedules.is_replay(timetable)
        return schedules.keep_schedule(
            self,
            entries,
            self._machines.node_name,
            self._injector,
            may_miss=may_miss or is_replay,
            is_replay=is_replay,
        )

    @fault
    @contextlib.asynccontextmanager
    async def sysctl(
        self, node: str, name: str, value: object, *, may_miss: bool = False
    ) -> AsyncGenerator[None]:
        """Set a kernel parameter of a node, and restore it when the ``async with`` block exits.

        ``name`` and ``value`` are passed to ``sysctl -w`` on ``node``.  For example, setting
        ``net.netfilter.nf_conntrack_max`` to 1 emulates a full conntrack table.  If none of the
        test's traffic passes the node, the block fails unless ``may_miss`` is true.

        Raises ``PodwireError`` if the node rejects the name or the value.
        """
        effects = Effects("sysctl", f"{node} has {name}={value}")
        setting = node_settings.sysctl(self, node, name, value)
        async with self._changed(node, setting, effects, may_miss):
            yield

    @fault
    @contextlib.asynccontextmanager
    async def mtu(
        self, node: str, size: int, *, interface: str = "eth0", may_miss: bool = False
    ) -> AsyncGenerator[None]:
        """Set the MTU of a node's interface, and restore it when the ``async with`` block exits.

        ``size`` is the new MTU of ``interface`` on ``node``, in bytes.  If none of the test's
        packets there comes close to it, the block fails unless ``may_miss`` is true.

        Raises ``PodwireError`` if the interface does not exist or rejects the size.
        """
        effects = Effects("mtu", f"{interface} of {node} has the MTU {size}")
        setting = node_settings.mtu(self, node, interface, size)
        async with self._changed(node, setting, effects, may_miss):
            effects.mtu = int(size)
            yield

    @contextlib.asynccontextmanager
    async def _changed(
        self,
        node: str,
        setting: AbstractAsyncContextManager[None],
        effects: Effects,
        may_miss: bool,
    ) -> AsyncGenerator[None]:
        """Keep a setting of a machine or pod changed during the block."""
        __tracebackhide__ = True
        async with setting:
            # The traffic of a pod is not watched.
            machine = self._machines.find(node)
            effects.node = "" if machine is None else machine["name"]
            async with self._effect_check(effects, may_miss or machine is None):
                with self._journal.fault(effects.text, cluster_time()):
                    yield


def _check_targets(kind: FaultKind, first: str, second: object) -> None:
    """Raise UsageError unless the names of a fault are strings; ``second`` is optional."""
    where = "link" if kind.shape == "link" else kind.name
    example = "node-0,node-1" if kind.lasts else "web,client"
    several = f"separate several names with commas: '{example}'"
    check_text(where, first, several if kind.has_sides else "pass one name")
    if second is not None:
        check_text(where, second, several)
    # Label selectors have commas too.
    if kind.shape == "process" and "," in first and not set(first) & set("=!("):
        advice = "use one block for each, or a Service, a workload or a label selector"
        raise UsageError(f"{kind} takes one name, got {first!r}: {advice}")


def _checked(ip_version: int | None) -> int:
    if ip_version not in (None, 4, 6):
        raise UsageError(f"ip_version must be 4, 6 or None, got {ip_version!r}")
    return int(ip_version or 0)
