"""The surroundings of a node's kernel during a walk: its links, boundary stack and programs."""

from __future__ import annotations

import ipaddress
from collections import deque
from contextlib import nullcontext
from functools import partial
from typing import TYPE_CHECKING, Final, cast

from podwire.agents.node.control.walk.ends import Ends, ImaginedSockets, trace_filter
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.control.walks import Frame, Report
from podwire.emulator.net.addr import format_ip, parse_address
from podwire.emulator.net.stack.devices.tap import Tap
from podwire.emulator.net.stack.devices.underlay import Egress, Underlay
from podwire.emulator.net.stack.packet import UDP, DropReason, Packet
from podwire.emulator.net.stack.sandbox import Sandbox
from podwire.emulator.net.stack.trace import TraceBuffer
from podwire.emulator.net.step_groups import ungrouped
from podwire.emulator.net.steps import DropOrigin
from podwire.emulator.net.topology import MANAGEMENT_NIC
from podwire.emulator.net.wire import ip, udp

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from contextlib import AbstractContextManager

    from podwire.agents.node.uplink import Uplink
    from podwire.agents.pod_network.node import UserspaceSwitch
    from podwire.emulator.host.control.node_messages import Step
    from podwire.emulator.host.control.walks import Turn
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.netns import NetNs
    from podwire.emulator.net.stack.packet import Drop
    from podwire.emulator.net.stack.sandbox import LearnedMtus, Waiting
    from podwire.emulator.net.stack.skb import Skb

# Paths of one walk, which also bounds its conntrack entries; the walker sends fewer.
MAX_PATHS: Final = 1 << 18
# Handovers between kernels, programs and timers in one turn; a loop with the gateway has 128.
MAX_ACTIONS: Final = 512


class _Path:
    """What this node knows of a path, and what has happened to it in the current turn."""

    def __init__(self, ends: Ends) -> None:
        self.ends = ends
        self.waiting: Waiting = {}
        self.path_mtus: LearnedMtus = {}
        self.trace: TraceBuffer | None = None
        self.traced_stage = -1
        self.begin({})

    def begin(self, options: dict[str, int]) -> None:
        self.options = options
        self.frames: list[Frame] = []
        self.decisions: dict[str, Sequence[float]] = {}
        self.drop = ""
        self.mtu = 0
        self.is_unknown = False


class ImaginedMachine:
    """The ``Surroundings`` of one walk, for the node's kernel and that of its boundary stack."""

    def __init__(
        self, kernel: Kernel, uplink: Uplink, switch: UserspaceSwitch | None, *, records: bool
    ) -> None:
        self._kernel, self._switch, self._records = kernel, switch, records
        self._uplink, self._boundary = uplink.nic, uplink.boundary
        self._sandboxes = Sandbox(kernel, self), Sandbox(self._boundary.device.ns.kernel, self)
        self._nics = {
            each.own_ip(): each
            for each in kernel.root.devices.values()
            if isinstance(each, Underlay) and each.name != MANAGEMENT_NIC
        }
        self._owners: dict[int, list[NetNs]] = {}
        self._paths: dict[int, _Path] = {}
        self._actions: deque[Callable[[], object]] = deque()
        self._path = _Path(Ends("", 0, self._actions.append))

    def take(
        self, turns: Sequence[Turn], suspension: AbstractContextManager[None] | None = None
    ) -> list[Report]:
        """Follow the packets of each turn until they end or leave the machine."""
        suspension = suspension or nullcontext()
        with self._sandboxes[0].entered(), self._sandboxes[1].entered(), suspension:
            return [self._take(each) for each in turns]

    def _take(self, turn: Turn) -> Report:
        path = self._paths.get(turn.path)
        if path is None:
            if len(self._paths) >= MAX_PATHS:
                raise PodwireError(f"a walk has more than {MAX_PATHS} paths")
            path = _Path(Ends(turn.protocol, turn.path, self._actions.append))
            self._paths[turn.path] = path
        self._path, path.ends.stage = path, turn.stage
        path.begin(turn.options)
        for sandbox in self._sandboxes:
            sandbox.turn_to(path.waiting, path.path_mtus)
        if turn.start is not None:
            self._start(*turn.start)
        if turn.repeats:
            self._actions.append(path.ends.send_full_size)
        self._actions.extend(partial(self._receive, *each) for each in turn.frames)
        self._run(path)
        awaited = (f"{dev.ns.name} {dev.name} {format_ip(hop)}" for dev, hop in path.waiting)
        steps = [] if path.trace is None else ungrouped(path.trace.take_groups())
        return Report(
            path.ends.stage,
            path.frames,
            path.decisions,
            path.ends.outcome,
            path.drop,
            path.mtu,
            next(awaited, ""),
            path.is_unknown,
            cast("list[Step]", steps),
        )

    def _run(self, path: _Path) -> None:
        node, boundary = self._sandboxes
        for _ in range(MAX_ACTIONS):
            if self._records:
                self._arm(path)
            if self._actions:
                self._actions.popleft()()
            elif not (node.run_timers() or boundary.run_timers()):
                return
            node.settle()
            boundary.settle()
        self._actions.clear()
        path.is_unknown = True

    def _arm(self, path: _Path) -> None:
        """Trace the packets of the path's current stage."""
        if path.traced_stage != path.ends.stage:
            self._kernel.tracer, path.traced_stage = None, path.ends.stage
            path.trace = TraceBuffer(self._kernel, trace_filter(path.ends))
        self._kernel.tracer = path.trace

    def _start(self, source: str, address: str, port: int, full_size: bool) -> None:
        if not self._owners:
            for ns in map(self._kernel.netns, self._kernel.netns_names()):
                for own in {each.ip for each in (*ns.addrs(), *ns.addrs(6))}:
                    self._owners.setdefault(own, []).append(ns)
        if (owners := self._owners.get(parse_address(source))) is None:
            self._path.is_unknown = True
            return
        # Of several namespaces with this address, any can be the client.
        owner = owners[self.choose("client", [1.0] * len(owners)) if owners[1:] else 0]
        ends = self._path.ends
        self._actions.append(partial(ends.open, owner, parse_address(address), port, full_size))

    def _receive(self, sender: int, receiver: int, kind: str, payload: bytes, port: int) -> None:
        nic = self._nics.get(receiver)
        if nic is None:
            self._path.is_unknown = True
        elif kind == "vxlan":
            nic.receive_vxlan_slow_path(sender, port, payload, None)
        else:
            nic.receive_carrier_slow_path(sender, payload, None)

    # -- Surroundings ----------------------------------------------------------------------------

    def sockets_of(self, ns: NetNs) -> ImaginedSockets:
        """See ``Surroundings``."""
        daemon = self._to_switch if ns is self._kernel.root and self._switch else None
        return ImaginedSockets(ns, lambda: self._path.ends, daemon)

    def choose(self, key: str, weights: Sequence[float]) -> int:
        """See ``Surroundings``."""
        self._path.decisions[key] = weights
        return self._path.options.get(key, 0)

    def dropped(self, ns: NetNs, drop: Drop, carrier: Packet | Skb | None) -> None:
        """See ``Surroundings``."""
        path = self._path
        path.mtu = path.mtu or drop.mtu
        # A bridge floods frames for unknown addresses.
        if not path.drop and drop.reason is not DropReason.NOT_FOR_US:
            rule = drop.detail if drop.origin is DropOrigin.RULE else ""
            path.drop = f"{ns.name} {drop.reason} {rule}"
        if ns.kernel is not self._kernel and isinstance(carrier, Packet):
            # The Internet is not emulated.
            path.is_unknown |= ipaddress.ip_address(format_ip(carrier.dst)).is_global

    def transmitted(self, nic: Underlay, item: Egress) -> None:
        """See ``Surroundings``."""
        local = self._uplink if nic is self._boundary.device else None
        if nic is self._uplink:
            forwarded, is_local = self._boundary.segment.forward(item)
            item, local = cast("Egress", forwarded), self._boundary.device if is_local else None
        if local is not None:
            self._actions.append(partial(local.receive_carrier_slow_path, 0, item.payload, None))
        elif nic.name != MANAGEMENT_NIC:
            frame = Frame(nic.own_ip(), item.dst_ip, item.kind, item.payload, item.src_port)
            self._path.frames.append(frame)

    def captured(self, tap: Tap, frame: bytes) -> Drop | None:
        """See ``Surroundings``."""
        if self._switch is None or tap.name != self._switch.device:
            self._path.is_unknown = True
            return None
        self._actions.append(partial(self._flush, self._switch))
        return self._switch.capture(frame)

    # -- a pod network that forwards in user space -----------------------------------------------

    def _to_switch(self, packet: Packet) -> bool:
        switch = self._switch
        if switch is None or (packet.proto, packet.dport) != (UDP, switch.port):
            return False
        data = packet.data[packet.header_len + udp.HEADER_LEN :]
        switch.receive_datagram(data, (format_ip(packet.src), packet.sport))
        self._actions.append(partial(self._flush, switch))
        return True

    def _flush(self, switch: UserspaceSwitch) -> None:
        root = self._kernel.root

        def send(data: bytes, address: tuple[str, int]) -> None:
            peer, port = parse_address(address[0]), address[1]
            datagram = udp.build(switch.ip, peer, switch.port, port, data)
            root.send(Packet(ip.build(switch.ip, peer, UDP, datagram, ttl=root.hop_limit(peer))))

        tap = root.devices.get(switch.device)
        if isinstance(tap, Tap):
            tap.send_outer(switch.take_datagrams, send)
        else:
            for data, address in switch.take_datagrams():
                send(data, address)
        frames = switch.take_frames()
        if frames and isinstance(tap, Tap):
            tap.write(*frames)
