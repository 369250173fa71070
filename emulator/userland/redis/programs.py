"""redis-server and redis-cli as programs of an image."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.redis.cli import redis_cli
from podwire.emulator.userland.redis.daemon import Surroundings, serve
from podwire.emulator.userland.shell.context import Command
from podwire.emulator.userland.shell.run import run_command
from podwire.emulator.userland.workloads.image import version_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.workloads.context import ContainerContext, Program

LATEST: Final = "8.2.3"
# The newest release of each series; a tag may name only the series.
_RELEASES: Final = (
    *(LATEST, "8.0.4", "7.4.6", "7.2.11", "7.0.15", "6.2.20", "6.0.20", "5.0.14", "4.0.14"),
    *("3.2.12", "3.0.7", "2.8.23", "2.6.17"),
)
_FULL_VERSION: Final = re.compile(r"\d+\.\d+\.\d+")


def full_version(tag: str) -> str:
    """The version of a tag: ``7.0-alpine`` → ``7.0.15``, ``latest`` → LATEST."""
    version = version_of(tag)
    if _FULL_VERSION.fullmatch(version):
        return version
    series = (each for each in _RELEASES if version and f"{each}.".startswith(f"{version}."))
    return next(series, LATEST)


def server_program(version: str) -> Program:
    """``redis-server [FILE] [--directive value]...``."""

    async def redis_server(ctx: ContainerContext) -> int:
        around = Surroundings(
            network=ctx.network,
            files=ctx.files,
            clock=ctx.clock,
            rng=ctx.rng,
            stop=ctx.stop,
            write=lambda text: ctx.stdout.write(text.encode("utf-8", "surrogateescape")),
        )
        return await serve(ctx.argv, version, around)

    return redis_server


async def _entrypoint(ctx: ShellContext, argv: list[str]) -> int:
    """Run the rest of the command line, of which one may leave out the server's name."""
    words = argv[1:]
    if not words or words[0].startswith("-") or words[0].endswith(".conf"):
        words = ["redis-server", *words]
    return await run_command(ctx, words)


def commands(version: str, entrypoint: str) -> Mapping[str, Command]:
    """What the container has besides the server; ``entrypoint`` is the name of its script."""
    return {
        "redis-cli": redis_cli(version),
        entrypoint: Command(_entrypoint, usage=f"{entrypoint} COMMAND"),
    }
