"""kubectl, with the output of its era: version 1.5 for 2017, 1.11 for 2018."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.userland.shell.commands.kubectl.command_line import (
    CommandLineError,
    describe_usage,
    read_command_line,
)
from podwire.emulator.userland.shell.commands.kubectl.core.failures import (
    describe_api_error,
    describe_silence,
)
from podwire.emulator.userland.shell.commands.kubectl.core.release import RELEASES
from podwire.emulator.userland.shell.commands.kubectl.core.unused import unused_flags
from podwire.emulator.userland.shell.commands.kubectl.manifests import download_in_cluster
from podwire.emulator.userland.shell.commands.kubectl.printing import output_format
from podwire.emulator.userland.shell.commands.kubectl.session import Session
from podwire.emulator.userland.shell.commands.kubectl.verbs import table
from podwire.emulator.userland.shell.context import Command, ShellContext

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.emulator.userland.shell.commands.kubectl.machine import Host, Machine

# Accepted so that tutorials run unchanged.
WITHOUT_EFFECT: Final = ("v", "pod-running-timeout")
# In the browser, this follows an unknown command or flag, which the real kubectl may have.
LIMITS: Final = "Podwire's built-in kubectl has only the common commands and flags of kubectl.\n"
HELP: Final = "kubectl controls the Kubernetes cluster manager.\n\nCommands:\n"


async def kubectl(ctx: ShellContext, argv: list[str]) -> int:
    """Run one command on an emulated machine; returns its exit status."""
    return await run_kubectl(ctx, argv[1:], download=partial(download_in_cluster, ctx))


async def run_kubectl(
    ctx: Machine,
    words: list[str],
    *,
    download: Callable[[str], Awaitable[bytes]],
    host: Host | None = None,
) -> int:
    """Run one command; returns its exit status.  See ``Session`` for the options."""
    limits = "" if host is None else host.limits
    try:
        command = read_command_line(words)
    except CommandLineError as error:
        ctx.err(f"error: {error}\n{limits}")
        return error.exit_code
    if command is None:
        ctx.out(HELP + "".join(f"  {verb}\n" for verb in table.VERBS) + f"\n{COMMAND.usage}\n")
        return 0
    name, verb, args = command
    if args.on("help"):
        ctx.out(describe_usage(verb))
        return 0
    for option in WITHOUT_EFFECT:
        if option in args.options:
            ctx.err(f"Warning: --{option} is not emulated by Podwire's built-in kubectl\n")
    release = RELEASES[ctx.tools.kubectl]
    for option in unused_flags(name[0], args, is_current=release.is_current):
        ctx.err(f"Warning: --{option} has no effect here in Podwire's built-in kubectl\n")
    session = Session(ctx, release, name, args, download=download, host=host)
    status = verb.error_code
    try:
        if "template" in verb.options:
            output_format(session)  # rejects an unknown format before anything is changed
        status = await verb.run(session)
    except UsageError as error:
        ctx.err(f"error: {error}\n")
    except ApiError as error:
        ctx.err(describe_api_error(error))
    except ApiUnreachableError as error:
        ctx.err(describe_silence(error, session.config.server))
    finally:
        await session.close()
    for skipped in session.skipped:
        ctx.err(f"error: {skipped}\n")
    return verb.error_code if session.skipped else status


COMMAND: Final = Command(
    kubectl,
    usage="kubectl COMMAND [TYPE] [NAME] [options]",
    in_images=("kubectl",),
    interruptible=True,
)
