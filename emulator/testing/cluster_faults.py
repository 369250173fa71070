"""The traces, captures and fault injection of ``podwire.Cluster``."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.cluster.client.links import check_impairment
from podwire.emulator.testing.blocks import block, fault
from podwire.emulator.testing.cluster_objects import ClusterObjects
from podwire.emulator.testing.observed import Trace
from podwire.emulator.testing.schedule import keep_schedule, read_timetable

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator
    from contextlib import AbstractAsyncContextManager

    from podwire.emulator.testing.observed import CapturedPacket
    from podwire.emulator.testing.schedule import Timetable


class ClusterFaults(ClusterObjects):
    """Traces, captures and faults."""

    async def trace(
        self, source: str, target: str, *, udp: bool = False, namespace: str = "default"
    ) -> Trace:
        """Send one probe packet and return its ``Trace``, like ``podwire trace``.

        ``source`` is a pod or node.  ``target`` is an IP address, a pod, a Service or a node,
        followed by ``:PORT`` for a TCP SYN, or for a UDP datagram with ``udp=True``.  Without a
        port, the probe is a ping.  Pods and Services are looked up in ``namespace``.

        A lost probe is not an error: check ``Trace.delivered``.  Raises ``UsageError`` for an
        unknown name, and ``PodwireError`` if the source's node does not respond.
        """
        api = self._api.client
        return Trace.of(await self._machines.trace(api, namespace, source, target, udp))

    @block
    def capture(
        self, where: str, interface: str = "eth0", *, namespace: str = "default"
    ) -> AbstractAsyncContextManager[list[CapturedPacket]]:
        """Capture the IPv4 packets of an interface during an ``async with`` block.

        ``where`` is a node, or a pod in ``namespace``, and ``interface`` is one of its interfaces.
        The block receives a list of ``CapturedPacket``, which is complete after the block exits.

        Raises ``ApiError`` if the pod does not exist, and ``UsageError`` for an unknown interface.
        """
        return self._machines.capture(self._api.client, namespace, where, interface)

    @fault
    def cut(
        self, near: str, far: str | None = None, *, one_way: bool = False
    ) -> AbstractAsyncContextManager[None]:
        """Partition two nodes or pods during an ``async with`` block, like ``podwire cut``.

        ``near`` and ``far`` are the two sides of the link.  Each is a comma-separated list of
        nodes, ``controlplane`` and ``etcd``, or of pods (``name`` or ``namespace/name``).  Without
        ``far``, ``near`` is isolated from everything.  With ``one_way=True``, only packets from
        ``near`` to ``far`` are dropped.

        Raises ``UsageError`` for an unknown name, or if pods are mixed with nodes.
        """
        return self._machines.bad_link(self._api.client, near, far, one_way, loss=100)

    @fault
    def impair(
        self,
        near: str,
        far: str | None = None,
        *,
        loss: float = 0,
        delay: float = 0,
        jitter: float = 0,
        rate: int = 0,
        duplicate: float = 0,
        reorder: float = 0,
        corrupt: float = 0,
        port: int = 0,
        one_way: bool = False,
    ) -> AbstractAsyncContextManager[None]:
        """Degrade a link during an ``async with`` block, like ``podwire impair``.

        ``near``, ``far`` and ``one_way`` select the link as for ``cut``.  ``loss``, ``duplicate``,
        ``reorder`` and ``corrupt`` are percentages of the packets; reordered packets skip the
        delay.  ``delay`` is the added latency and ``jitter`` its random variation, both in seconds.
        ``rate`` is a bandwidth limit in bits per second.  ``port`` restricts the fault to one TCP
        or UDP port, and applies only to links between pods.  The value 0 disables each setting.

        Raises ``UsageError`` for an unknown name, for a value out of range, or if no impairment is
        set.
        """
        check_impairment(
            loss=loss,
            delay_s=delay,
            jitter_s=jitter,
            rate=rate,
            duplicate=duplicate,
            reorder=reorder,
            corrupt=corrupt,
        )
        return self._machines.bad_link(
            self._api.client,
            near,
            far,
            one_way,
            loss=loss,
            delay_s=delay,
            jitter_s=jitter,
            rate=rate,
            duplicate=duplicate,
            reorder=reorder,
            corrupt=corrupt,
            port=port,
        )

    @fault
    def crash(self, machine: str) -> AbstractAsyncContextManager[None]:
        """Kill a node, server or program, and restart it when the ``async with`` block exits.

        Its connections are reset.  ``machine`` is a node, ``controlplane``, ``etcd``, or a program:
        ``kube-proxy`` (on all nodes), ``node-1/kube-proxy`` (on one node) or ``dns``.

        Raises ``UsageError`` for an unknown name, and for ``controlplane`` and ``etcd`` in virtual
        time.  Raises ``PodwireError`` if a restarted process is not ready within 60 seconds.
        """
        return self._machines.failing(self._api.client, machine, "crash")

    @fault
    def poweroff(self, machine: str) -> AbstractAsyncContextManager[None]:
        """Power off a node or server, and restart it when the ``async with`` block exits.

        It stops responding without resetting its connections.  ``machine`` is a node,
        ``controlplane`` or ``etcd``.

        Raises ``UsageError`` for any other name, and ``PodwireError`` if the restarted process is
        not ready within 60 seconds.
        """
        return self._machines.failing(self._api.client, machine, "poweroff")

    @fault
    def hang(self, machine: str) -> AbstractAsyncContextManager[None]:
        """Freeze a node, server or program, and resume it when the ``async with`` block exits.

        It stops responding but keeps its state.  ``machine`` takes the same names as for ``crash``.

        Raises ``UsageError`` for an unknown name.
        """
        return self._machines.failing(self._api.client, machine, "hang")

    @fault
    def slow(self, machine: str, *, delay: float = 0.5) -> AbstractAsyncContextManager[None]:
        """Delay the responses of a node, server or program during an ``async with`` block.

        ``machine`` takes the same names as for ``crash``.  ``delay`` is the maximum added latency
        in seconds: more than 0 and at most 60.

        Raises ``UsageError`` for an unknown name or a delay out of range.
        """
        return self._machines.failing(self._api.client, machine, "slow", delay)

    @fault
    def schedule(self, timetable: Timetable) -> AbstractAsyncContextManager[None]:
        """Inject faults at scheduled times during an ``async with`` block.

        ``timetable`` is the path of a YAML file, a multi-line YAML string, or a list of entries
        such as ``{"at": "5s", "for": "10s", "cut": ["web", "client"]}``.  Each entry names one of
        ``cut``, ``impair``, ``crash``, ``poweroff``, ``hang`` and ``slow``, and may set that
        method's keyword arguments; ``delay`` and ``jitter`` are durations such as ``100ms``.
        ``at`` counts from the start of the block (default ``0s``).  Without ``for``, the fault
        lasts until the block exits.

        Raises ``UsageError`` for an invalid entry.  If a fault cannot be injected, the block is
        cancelled and raises that error.
        """
        return keep_schedule(self, read_timetable(timetable))

    @fault
    @contextlib.asynccontextmanager
    async def sysctl(self, node: str, name: str, value: object) -> AsyncGenerator[None]:
        """Set a kernel parameter of a node, and restore it when the ``async with`` block exits.

        ``name`` and ``value`` are passed to ``sysctl -w`` on ``node``.  For example, setting
        ``net.netfilter.nf_conntrack_max`` to 1 emulates a full conntrack table.

        Raises ``PodwireError`` if the node rejects the name or the value.
        """
        before = await self._on_node(node, "sysctl", "-n", name)
        await self._on_node(node, "sysctl", "-w", f"{name}={value}")
        try:
            yield
        finally:
            await self._on_node(node, "sysctl", "-w", f"{name}={before.strip()}")

    @fault
    @contextlib.asynccontextmanager
    async def mtu(self, node: str, size: int, *, interface: str = "eth0") -> AsyncGenerator[None]:
        """Set the MTU of a node's interface, and restore it when the ``async with`` block exits.

        ``size`` is the new MTU of ``interface`` on ``node``, in bytes.

        Raises ``PodwireError`` if the interface does not exist or rejects the size.
        """
        shown = await self._on_node(node, "ip", "link", "show", interface)
        before = shown.partition(" mtu ")[2].split()[0]
        await self._on_node(node, "ip", "link", "set", "dev", interface, "mtu", str(size))
        try:
            yield
        finally:
            await self._on_node(node, "ip", "link", "set", "dev", interface, "mtu", before)

    async def _on_node(self, node: str, *argv: str) -> str:
        """The output of a command that must succeed."""
        done = await self.exec(node, *argv)
        if done.exit_code:
            raise PodwireError(f"{node}: {' '.join(argv)}: {done.stderr.strip()}")
        return done.stdout
