"""The control methods of a node for packet captures and its namespaces."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.control_methods import NodeMethod
from podwire.emulator.net.addr import LOOPBACK6, format_ip, is_link_local
from podwire.emulator.net.stack.devices.underlay import Underlay
from podwire.emulator.net.wire import pcapng

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from podwire.emulator.host.control.node_messages import (
        CaptureChunk,
        Namespace,
    )
    from podwire.emulator.host.role import RoleEnv
    from podwire.emulator.host.sockets.control import Call, Handler
    from podwire.emulator.net.stack.kernel import Kernel

# Bytes of captured frames queued for a slow caller; further frames are dropped and counted, as with
# a full capture buffer in Linux.  With their headers in the file they must fit in one frame of the
# control protocol.
MAX_CAPTURE_BYTES: Final = 8 * 1024 * 1024
FRAME_OVERHEAD: Final = 64


class Observer:
    """Captures of one kernel."""

    def __init__(self, kernel: Kernel, env: RoleEnv) -> None:
        self._kernel = kernel
        self._env = env

    def handlers(self) -> dict[str, Handler]:
        """Return the handlers by method, for the control server."""
        return {
            NodeMethod.CAPTURE: self.capture,
            NodeMethod.NETNS: self.netns,
        }

    async def capture(self, call: Call) -> AsyncGenerator[CaptureChunk]:
        """Serve ``NodeClient.capture``."""
        kernel = self._kernel
        ns = kernel.netns(call.param("netns", str, "") or kernel.root.name)
        device = call.param("device", str)
        count = call.param("count", int, 0)
        interval_s = call.param("interval_s", float, 0.0)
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
            first: CaptureChunk = {
                "data": header,
                "packets": 0,
                "dropped": 0,
                "gone": False,
                "listening": interface,
                "vtep_ports": list(ns.vtep_ports()),
            }
            if isinstance(nic := ns.devices.get(device), Underlay):
                first["vxlan_port"] = nic.vxlan_port
            yield first
            sent = 0
            while count == 0 or sent < count:
                await arrived.wait()
                arrived.clear()
                batch = frames[: count - sent] if count else list(frames)
                frames.clear()
                buffered = 0
                sent += len(batch)
                epoch = self._env.clock.time() - self._env.clock.monotonic()
                data = b"".join(
                    pcapng.packet(0, epoch + at, frame, outbound=outbound)
                    for at, frame, outbound in batch
                )
                yield {"data": data, "packets": len(batch), "dropped": dropped, "gone": gone}
                if gone or ending.done():
                    return
                if interval_s:
                    await asyncio.sleep(interval_s)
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
                "addresses": [
                    format_ip(info.ip)
                    for info in (*ns.addrs(), *ns.addrs(version=6))
                    if info.ip != LOOPBACK6 and not is_link_local(info.ip)
                ],
                "devices": [info.name for info in ns.links()],
                "down": [name for name, device in ns.devices.items() if not device.up],
            }
            for ns in spaces
        ]
