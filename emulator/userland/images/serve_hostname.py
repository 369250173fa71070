"""serve_hostname, which became a subcommand of agnhost: responds with the pod's name."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.go.flags import FlagError
from podwire.emulator.userland.images.agnhost.core.command_line import parse
from podwire.emulator.userland.images.agnhost.serve_hostname import FLAGS, run
from podwire.emulator.userland.workloads.image import KUBERNETES_REGISTRIES, Image

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext


async def serve_hostname(ctx: ContainerContext) -> int:
    """Serve on ``-port``, which is 9376.  Go's flags have one dash or two."""
    try:
        options = parse([re.sub("^-(?=[a-z])", "--", word) for word in ctx.argv[1:]], FLAGS)
        if options.operands:
            raise FlagError(f"unexpected argument: {options.operands[0]}")
    except FlagError as error:
        ctx.print_error(str(error))
        return 2
    # Unlike agnhost, it ends the name with a newline.
    return await run(ctx, options, end="\n")


IMAGE: Final = Image(
    names=tuple(f"{registry}/serve_hostname" for registry in KUBERNETES_REGISTRIES),
    size_bytes=4_500_000,
    entrypoint=("/serve_hostname",),
    exposed_ports=("9376/tcp",),
    programs={"serve_hostname": serve_hostname},
    summary="responds with the pod's name",
)
