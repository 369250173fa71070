"""test-webserver, which became a subcommand of agnhost: serves the container's files."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.flags import FlagError
from podwire.emulator.userland.images.agnhost.core.command_line import parse
from podwire.emulator.userland.images.agnhost.files import FLAGS, run
from podwire.emulator.userland.images.agnhost.server_base import EXIT_SIGTERM
from podwire.emulator.userland.workloads.image import KUBERNETES_REGISTRIES, Image

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext


async def test_webserver(ctx: ContainerContext) -> int:
    """Serve on ``--port``, which is 80."""
    try:
        options = parse(ctx.argv[1:], FLAGS)
        if options.operands:
            raise FlagError(f"accepts at most 0 arg(s), received {len(options.operands)}")
    except FlagError as error:
        ctx.print_error(f"Error: {error}")
        return 1
    return await run(ctx, options) or EXIT_SIGTERM


IMAGE: Final = Image(
    names=tuple(f"{registry}/test-webserver" for registry in KUBERNETES_REGISTRIES),
    size_bytes=4_500_000,
    entrypoint=("/test-webserver",),
    exposed_ports=("80/tcp",),
    programs={"test-webserver": test_webserver},
    summary="serves its container's files",
)
