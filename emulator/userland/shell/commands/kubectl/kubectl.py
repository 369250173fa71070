"""kubectl, with the output of its era: version 1.5 for 2017, 1.11 for 2018."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.client.errors import ApiError, ApiUnreachableError
from podwire.emulator.userland.shell.commands.kubectl.core.arguments import parse
from podwire.emulator.userland.shell.commands.kubectl.core.failures import (
    describe_api_error,
    describe_silence,
)
from podwire.emulator.userland.shell.commands.kubectl.core.release import RELEASES
from podwire.emulator.userland.shell.commands.kubectl.core.unused import unused_flags
from podwire.emulator.userland.shell.commands.kubectl.manifests import download_in_cluster
from podwire.emulator.userland.shell.commands.kubectl.session import Session
from podwire.emulator.userland.shell.commands.kubectl.verbs import table
from podwire.emulator.userland.shell.context import Command, ShellContext

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from podwire.emulator.userland.shell.commands.kubectl.machine import Host, Machine

# Accepted so that tutorials run unchanged.
WITHOUT_EFFECT: Final = ("v", "request-timeout", "pod-running-timeout", "minify")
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
    # Options of all commands may appear before the command's name.
    at = 0
    while at < len(words) and words[at].startswith("-") and words[at] not in ("-h", "--help"):
        letter = words[at].startswith("-") and words[at][1:] in ("n", "v")
        named = words[at].startswith("--") and "=" not in words[at]
        at += 2 if letter or named else 1
    before, name, after = words[:at], words[at : at + 1], words[at + 1 :]
    if not name:
        try:
            parse(before, table.COMMON)
        except UsageError as error:
            ctx.err(f"error: {error}\nSee 'kubectl --help' for usage.\n{limits}")
            return 1
    if not name or name[0] in ("-h", "--help", "help"):
        ctx.out(HELP + "".join(f"  {verb}\n" for verb in table.VERBS) + f"\n{COMMAND.usage}\n")
        return 0
    verb = table.find(name[0])
    if verb is None:
        ctx.err(f'error: unknown command "{name[0]}" for "kubectl"\n{limits}')
        return 1
    try:
        args = parse([*before, *after], {**table.COMMON, **verb.options}, mixed=verb.mixed)
    except UsageError as error:
        ctx.err(f"error: {error}\nSee 'kubectl {name[0]} --help' for usage.\n{limits}")
        return verb.error_code
    if args.on("help"):
        options = " ".join(f"[--{option}]" for option in {**verb.options, **table.COMMON})
        ctx.out(f"Usage:\n  {verb.usage}\n\nOptions:\n  {options}\n")
        return 0
    if name[0] not in table.WITH_COMMAND:
        args = args._replace(words=[*args.words, *(args.rest or ())], rest=None)
    if args.words and name[0] in table.WITHOUT_OPERANDS:
        ctx.err(f"error: 'kubectl {name[0]} {args.words[0]}' is not emulated\n{limits}")
        return verb.error_code
    for option in WITHOUT_EFFECT:
        if option in args.options:
            ctx.err(f"Warning: --{option} is not emulated by Podwire's built-in kubectl\n")
    release = RELEASES[ctx.tools.kubectl]
    for option in unused_flags(name[0], args, is_current=release.is_current):
        ctx.err(f"Warning: --{option} has no effect here in Podwire's built-in kubectl\n")
    session = Session(ctx, release, name[0], args, download=download, host=host)
    try:
        return await verb.run(session)
    except UsageError as error:
        ctx.err(f"error: {error}\n")
    except ApiError as error:
        ctx.err(describe_api_error(error))
    except ApiUnreachableError as error:
        ctx.err(describe_silence(error, session.config.server))
    finally:
        await session.close()
    return verb.error_code


COMMAND: Final = Command(
    kubectl,
    usage="kubectl COMMAND [TYPE] [NAME] [options]",
    in_images=("kubectl",),
    interruptible=True,
)
