"""Packet capture: the exact bytes that cross a device."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.net.stack.devices.base import Device
    from podwire.emulator.net.stack.kernel import Kernel

    # (kernel clock in seconds, frame, True if the device sends it)
    Sink = Callable[[float, bytes, bool], None]


class CaptureHandle:
    """One running capture; devices without Ethernet give bare IP packets."""

    def __init__(
        self,
        kernel: Kernel,
        device: Device,
        sink: Sink,
        on_gone: Callable[[], None] | None,
        promiscuous: bool,
    ) -> None:
        self._kernel = kernel
        self._sink = sink
        self._on_gone = on_gone
        self._device: Device | None = device
        self._promiscuous = promiscuous
        self.ethernet = device.ethernet
        device.promiscuity += promiscuous
        device.taps = (*device.taps, self._tap)
        device.on_removed = (*device.on_removed, self._gone)
        kernel.captures_changed(1)

    def _tap(self, frame: bytes, outbound: bool) -> None:
        self._sink(self._kernel.clock(), frame, outbound)

    def _gone(self) -> None:
        if self._on_gone is not None:
            self._on_gone()

    def close(self) -> None:
        """Stop capturing; may be called twice."""
        device, self._device = self._device, None
        if device is not None:
            device.promiscuity -= self._promiscuous
            device.taps = tuple(tap for tap in device.taps if tap != self._tap)
            device.on_removed = tuple(call for call in device.on_removed if call != self._gone)
            self._kernel.captures_changed(-1)
