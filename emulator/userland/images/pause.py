"""pause, which keeps a pod's namespaces alive and does nothing else."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.workloads.entry_point import checked
from podwire.emulator.userland.workloads.image import KUBERNETES_REGISTRIES, Image

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext


async def pause(ctx: ContainerContext) -> int:
    """Sleep until SIGTERM."""
    await ctx.stop.wait()
    ctx.print_error("Shutting down, got signal: Terminated")
    return 0


IMAGE: Final = Image(
    names=tuple(
        f"{registry}/{name}"
        for registry in KUBERNETES_REGISTRIES
        for name in ("pause", "pause-amd64")
    ),
    size_bytes=321_520,
    entrypoint=("/pause",),
    user="65535:65535",
    programs={"pause": checked(pause)},
    summary="waits",
)
