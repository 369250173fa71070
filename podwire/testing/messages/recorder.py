"""Attaches the observers of messages to a cluster in virtual time.

The observers only read.  They start no task or timer and draw no random number, so a run is the
same with and without them.
"""

from __future__ import annotations

import asyncio
import functools
import weakref
from typing import TYPE_CHECKING, Final

from podwire.emulator.net.addr import format_ip, ip_version
from podwire.emulator.net.stack.devices.underlay import VXLAN_PREFIX, Egress
from podwire.emulator.net.stack.packet import IPIP, TCP, UDP, DropReason, Packet
from podwire.emulator.net.stack.skb import Skb
from podwire.emulator.net.wire import ip, tcp, udp
from podwire.emulator.net.wire.ethernet import IP_ETHERTYPES
from podwire.emulator.net.wire.tcp_segment import SEQ_MASK
from podwire.testing.backends.virtual import Simulated
from podwire.testing.messages.datagrams import DNS_PORT, Datagrams
from podwire.testing.messages.history import History, Loss
from podwire.testing.messages.pods import Pod
from podwire.testing.messages.resolutions import Resolutions
from podwire.testing.messages.streams import End, Streams, remember

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from podwire.agents.kubelet.container import Container
    from podwire.emulator.net.stack.ip.neigh import Neighbour
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.packet import Drop
    from podwire.testing.backends.machines import Machines

# Only the latest so many pods are tracked.  If an older pod restarts, it is reported as a new one.
MAX_PODS: Final = 10_000
# The end of a fault's description in a drop, which the report omits.
HINT: Final = " (podwire heal)"
NO_LISTENER: Final = "nothing listens on the port"


def record(machines: Machines, spans: Iterable[Sequence[float]]) -> History | None:
    """Start to record the messages of a cluster; return None in real time."""
    world = getattr(asyncio.get_running_loop(), "world", None)
    if world is None or not isinstance(machines, Simulated):
        return None
    history = History(world.clock.time, spans)
    recorder = _Recorder(history)
    for pod, container in machines.containers():
        recorder.on_container(pod, container, "running")
    for node in machines.working_nodes():
        recorder.watch_drops(node.node.kernel)
    history.changes.clear()  # these containers were already running
    world.on_container = recorder.on_container
    return history


class _Recorder:
    def __init__(self, history: History) -> None:
        self.history = history
        self.streams = Streams(history)
        self.datagrams = Datagrams(history)
        self._resolutions = Resolutions(self._on_delay)
        self._pods: dict[str, Pod] = {}
        # Kernels allow no weak references when they are compiled, but their listeners do.
        self._listeners: weakref.WeakSet[object] = weakref.WeakSet()

    def on_container(self, key: str, container: Container, state: str | int) -> None:
        """Observe the pod of a container, unless it belongs to the cluster itself."""
        self.watch_drops(container.kernel)
        if key.startswith("kube-system/") or not container.sandbox.netns:  # or has hostNetwork
            return
        pod = self._pods.get(key)
        if pod is None:
            pod = Pod(key.removeprefix("default/"), self.history)
            remember(self._pods, key, pod, MAX_PODS)
        container.sandbox.ns.sockets.observe(_Sockets(self, pod))
        pod.set_state(container.spec.name, state)

    def watch_drops(self, kernel: Kernel) -> None:
        """Listen to the drops of a kernel, which is a new one after each restart of its node."""
        if not any(each in self._listeners for each in kernel.drop_listeners):
            listener = functools.partial(self._on_drop, kernel)
            self._listeners.add(listener)
            kernel.drop_listeners.append(listener)
            kernel.resolution_observer = self._resolutions

    def _on_drop(self, kernel: Kernel, drop: Drop, carrier: object) -> None:
        if kernel.sandbox is not None or drop.reason is DropReason.NOT_FOR_US:
            return
        self._attribute(Loss(_cause(drop, kernel.hostname)), carrier, kernel)

    def _on_delay(self, neighbor: Neighbour, packet: Packet, fault: str) -> None:
        protocol = "ARP" if ip_version(neighbor.ip) == 4 else "neighbor discovery"
        self._attribute(Loss(fault.removesuffix(HINT), protocol), packet, neighbor.dev.ns.kernel)

    def _attribute(self, loss: Loss, carrier: object, kernel: Kernel) -> None:
        """Add a loss to the messages in a packet, frame or batch."""
        for packet in _inner_packets(carrier, kernel):
            if packet.proto == UDP:
                # A late reply finds no socket, but that is an effect of the delay.
                if (packet.sport, loss.cause) != (DNS_PORT, NO_LISTENER):
                    self.datagrams.dropped(packet, loss)
            elif packet.proto == TCP and packet.payload_len >= tcp.HEADER_LEN:
                self._attribute_to_segment(loss, packet)

    def _attribute_to_segment(self, loss: Loss, packet: Packet) -> None:
        data, at = packet.data, packet.header_len
        flags = tcp.flags_of(data, at)
        if flags & tcp.SYN and flags & tcp.ACK:
            self.streams.handshake_dropped((tcp.ack_of(data, at) - 1) & SEQ_MASK, loss)
        elif flags & tcp.SYN:
            self.streams.handshake_dropped(tcp.seq_of(data, at), loss)
        elif loss.cause != NO_LISTENER:  # the message's failure explains that
            size = packet.payload_len - tcp.header_length(data, at)
            if size > 0:
                self.streams.data_dropped(tcp.seq_of(data, at), size, loss)


class _Sockets:
    """Observes the sockets of one pod; see ``SocketObserver``."""

    def __init__(self, recorder: _Recorder, pod: Pod) -> None:
        self._recorder = recorder
        self._pod = pod

    def connecting(self, ip: int, port: int, first_seq: int) -> End:
        return self._recorder.streams.connect(self._pod, format_ip(ip), port, first_seq)

    def accepting(self, first_seq: int, own_first_seq: int) -> End | None:
        return self._recorder.streams.accept(self._pod, first_seq, own_first_seq)

    def datagram_sent(self, packet: bytes) -> None:
        self._recorder.datagrams.sent(self._pod, packet)

    def datagram_received(self, packet: bytes) -> None:
        self._recorder.datagrams.received(self._pod, packet)

    def looked_up(self, name: str, took_s: float, failure: str) -> None:
        self._recorder.datagrams.lookups.ended(self._pod, name, took_s, failure)


def _cause(drop: Drop, node: str) -> str:
    """Describe what has dropped a packet."""
    detail = drop.detail.removesuffix(HINT)
    if drop.reason is DropReason.LINK_BROKEN and detail:
        return detail
    if drop.reason is DropReason.NO_SOCKET:
        return NO_LISTENER
    if drop.reason is DropReason.NETFILTER_REJECT and (
        "has no endpoints" in detail or "no-endpoint" in detail
    ):
        return "the Service has no ready endpoints"
    return f"{drop.reason} on {node}"


def _inner_packets(carrier: object, kernel: Kernel) -> Iterator[Packet]:
    """Yield the IP packets in what a kernel has dropped, without the headers of tunnels."""
    if isinstance(carrier, Egress):
        size = carrier.segment_size or len(carrier.payload)
        prefix = VXLAN_PREFIX if carrier.kind == "vxlan" else 0
        starts = range(0, len(carrier.payload), size)
        found = [carrier.payload[start + prefix : start + size] for start in starts]
    elif isinstance(carrier, Skb):
        found = [carrier.data] if carrier.ethertype in IP_ETHERTYPES else []
    else:
        found = [carrier.data] if isinstance(carrier, Packet) else []
    vxlan_ports = {port for port, _ in kernel.root.vteps}
    for data in found:
        packet = _parsed(data)
        if packet is not None and packet.proto == IPIP:
            packet = _parsed(data[packet.header_len :])
        elif packet is not None and packet.proto == UDP and packet.dport in vxlan_ports:
            packet = _parsed(data[packet.header_len + udp.HEADER_LEN + VXLAN_PREFIX :])
        if packet is not None:
            yield packet


def _parsed(data: bytes) -> Packet | None:
    """Return the packet if it has an IP header and the start of a transport header."""
    if not ip.has_header(data) or ip.is_later_fragment(data):
        return None
    return Packet(data) if len(data) >= ip.header_length(data) + udp.HEADER_LEN else None
