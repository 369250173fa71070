"""The control methods of a node for packet captures and traces."""

from __future__ import annotations

import asyncio
from dataclasses import asdict
from typing import TYPE_CHECKING, Final, cast

from podwire.agents.node.control import probes
from podwire.agents.node.control.probes import Probe
from podwire.emulator.base.control_methods import NodeMethod
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.net.wire import pcapng

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.emulator.host.control.node_messages import (
        CaptureChunk,
        Namespace,
        PlannedProbe,
        ProbeOutcome,
        Step,
    )
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.host.sockets.control import Call, Handler
    from podwire.emulator.net.stack.kernel import Kernel
    from podwire.emulator.net.stack.sock.ping import PingSocket
    from podwire.emulator.net.stack.trace import TraceBuffer

# Bytes of captured frames queued for a slow caller; further frames are dropped and counted, as with
# a full capture buffer in Linux.  With their headers in the file they must fit in one frame of the
# control protocol.
MAX_CAPTURE_BYTES: Final = 8 * 1024 * 1024
FRAME_OVERHEAD: Final = 64
# Pings planned but not sent; users run one trace at a time.
MAX_PLANNED_PINGS: Final = 16


class Observer:
    """Captures and traces of one kernel."""

    def __init__(self, kernel: Kernel, env: RoleEnv) -> None:
        self._kernel = kernel
        self._env = env
        self._pings: dict[int, PingSocket] = {}
        self._trace: TraceBuffer | None = None

    def handlers(self) -> dict[str, Handler]:
        """Return the handlers by method, for the control server."""
        return {
            NodeMethod.CAPTURE: self.capture,
            NodeMethod.NETNS: self.netns,
            NodeMethod.ROUTES_TO: self.routes_to,
            NodeMethod.PROBE_PLAN: self.probe_plan,
            NodeMethod.TRACE_ARM: self.trace_arm,
            NodeMethod.PROBE: self.probe,
            NodeMethod.TRACE_COLLECT: self.trace_collect,
        }

    async def capture(self, call: Call) -> AsyncGenerator[CaptureChunk, None]:
        """Serve ``NodeClient.capture``."""
        kernel = self._kernel
        ns = kernel.netns(call.param("netns", str, "") or kernel.root.name)
        device = call.param("device", str)
        count = call.param("count", int, 0)
        frames: list[tuple[float, bytes, bool]] = []
        arrived = asyncio.Event()
        dropped = buffered = 0
        gone = False

        def sink(at: float, frame: bytes, outbound: bool) -> None:
            nonlocal dropped, buffered
            size = len(frame) + FRAME_OVERHEAD
            if buffered + size > MAX_CAPTURE_BYTES:
                dropped += 1
                return
            buffered += size
            frames.append((at, frame, outbound))
            arrived.set()

        def on_gone() -> None:
            nonlocal gone
            gone = True
            arrived.set()

        handle = kernel.capture(ns, device, sink, on_gone)
        ending = asyncio.create_task(call.feed.get(), name="capture.ending")
        ending.add_done_callback(lambda _: arrived.set())
        try:
            linktype = pcapng.LINKTYPE_ETHERNET if handle.ethernet else pcapng.LINKTYPE_RAW
            interface = f"{device} of {kernel.hostname}" + (
                "" if ns is kernel.root else f" {ns.name}"
            )
            header = pcapng.section_header() + pcapng.interface(
                device, description=interface, linktype=linktype
            )
            yield {"data": header, "packets": 0, "dropped": 0, "listening": interface}
            sent = 0
            epoch = self._env.clock.time() - self._env.clock.monotonic()
            while count == 0 or sent < count:
                await arrived.wait()
                arrived.clear()
                batch = frames[: count - sent] if count else list(frames)
                frames.clear()
                buffered = 0
                sent += len(batch)
                data = b"".join(
                    pcapng.packet(0, epoch + at, frame, outbound=outbound)
                    for at, frame, outbound in batch
                )
                yield {"data": data, "packets": len(batch), "dropped": dropped, "gone": gone}
                if gone or ending.done():
                    return
        finally:
            ending.cancel()
            handle.close()

    async def netns(self, call: Call) -> list[Namespace]:
        """Serve ``NodeClient.netns``."""
        kernel = self._kernel
        spaces = [kernel.root] + [
            kernel.netns(name) for name in kernel.netns_names() if name != kernel.root.name
        ]
        return [
            {
                "name": ns.name,
                "addresses": [format_ip(info.ip) for info in ns.addrs()],
                "devices": [info.name for info in ns.links()],
                "down": [name for name, device in ns.devices.items() if not device.up],
            }
            for ns in spaces
        ]

    async def routes_to(self, call: Call) -> dict[str, list[str]]:
        """Serve ``NodeClient.routes_to``."""
        routes = self._kernel.root.routes()
        found: dict[str, list[str]] = {}
        for address in call.param("addresses", list):
            ip = parse_ip(address)
            matching = {route.dst for route in routes if ip in route.dst}
            ordered = sorted(matching, key=lambda dst: -dst.length)
            found[address] = [f"{format_ip(dst.network)}/{dst.length}" for dst in ordered]
        return found

    async def probe_plan(self, call: Call) -> PlannedProbe:
        """Serve ``NodeClient.probe_plan``."""
        request = {
            "src": call.param("src", str),
            "dst": call.param("dst", str),
            "port": call.param("port", int),
            "udp": call.param("udp", bool, False),
        }
        parse_ip(request["dst"])
        ns = probes.namespace_of(self._kernel, parse_ip(request["src"]))
        if request["port"]:
            probe = probes.plan(request, self._env.rng, None)
        else:
            if len(self._pings) >= MAX_PLANNED_PINGS:
                self._pings.pop(next(iter(self._pings))).close()
            sock = ns.sockets.ping_open()
            self._pings[sock.ident] = sock
            probe = probes.plan(request, self._env.rng, sock)
        return cast("PlannedProbe", {**asdict(probe), "description": probe.description})

    async def trace_arm(self, call: Call) -> None:
        """Serve ``NodeClient.trace_arm``."""
        self._trace = self._kernel.trace_arm(_probe_of(call).filter())

    async def probe(self, call: Call) -> ProbeOutcome:
        """Serve ``NodeClient.probe``."""
        probe = _probe_of(call)
        timeout_s = float(call.param("timeout_s", float, 1.0))
        ns = probes.namespace_of(self._kernel, parse_ip(probe.src))
        if probe.kind == "tcp":
            result = await probes.send_tcp(ns, probe, timeout_s)
        elif probe.kind == "udp":
            result = await probes.send_udp(ns, probe, timeout_s)
        else:
            sock = self._pings.pop(probe.ident, None)
            if sock is None:
                raise UsageError(
                    "unknown probe: it was not registered on this node, or newer probes have "
                    "replaced it"
                )
            try:
                result = await probes.send_ping(sock, probe, timeout_s)
            finally:
                sock.close()
        return {"ok": result.ok, "text": result.text, "answered": result.answered}

    async def trace_collect(self, call: Call) -> list[Step]:
        """Serve ``NodeClient.trace_collect``."""
        trace, self._trace = self._trace, None
        if trace is None:
            return []
        trace.disarm()
        return [cast("Step", step._asdict()) for step in trace.take()]


def _probe_of(call: Call) -> Probe:
    value = dict(call.param("probe", dict))
    value.pop("description", None)
    return Probe.parse(value)
