"""nginx's command line and its other modes: configuration tests, signals, daemonizing."""

from __future__ import annotations

import asyncio
import itertools
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.nginx.loading import check_configuration
from podwire.emulator.userland.nginx.pages import error_time
from podwire.emulator.userland.nginx.programs import CONFIG, Master

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.userland.program_io import Files
    from podwire.emulator.userland.workloads.context import ContainerContext

_PID_FILE: Final = "/run/nginx.pid"
_USAGE: Final = """\
Usage: nginx [-?hvVtTq] [-s signal] [-p prefix]
             [-e filename] [-c filename] [-g directives]
"""
# The prefix and the error log cannot be changed.
_DEFAULTS: Final = {
    "p": ("/etc/nginx",),
    "e": ("stderr", "/dev/stderr", "/var/log/nginx/error.log"),
}


class _Options:
    """The parsed command line; ``wrong`` is what is wrong with it."""

    def __init__(self, argv: Sequence[str]) -> None:
        self.flags: set[str] = set()
        self.config, self.extra, self.signal, self.wrong = CONFIG, "", "", ""
        words = list(argv[1:])
        while words and not self.wrong:
            word = words.pop(0)
            if not word.startswith("-") or word == "-":
                self.wrong = f'invalid option: "{word}"'
            letters = word[1:]
            while letters and not self.wrong:
                letter, letters = letters[0], letters[1:]
                if letter in "cgspe":
                    value = letters or (words.pop(0) if words else "")
                    letters = ""
                    self._value(letter, value)
                elif letter in "?hvVtTq":
                    self.flags.add(letter)
                else:
                    self.wrong = f'invalid option: "{letter}"'

    def _value(self, letter: str, value: str) -> None:
        needs = {"c": "file name", "g": "global directives", "p": "directory name",
                 "e": "file name", "s": ""}[letter]  # fmt: skip
        if letter == "s" and value not in ("stop", "quit", "reopen", "reload"):
            self.wrong = f'invalid option: "-s {value}"'
        elif not value:
            self.wrong = f'option "-{letter}" requires {needs}'
        elif letter == "c":
            self.config = value if value.startswith("/") else f"/etc/nginx/{value}"
        elif letter == "g":
            self.extra = value
        elif letter == "s":
            self.signal = value
        elif value.rstrip("/") not in _DEFAULTS[letter]:
            self.wrong = f'option "-{letter} {value}" is not emulated'


async def run_command_line(ctx: ContainerContext, argv: Sequence[str], version: str) -> int:
    """Execute the command line; returns the exit code."""
    options = _Options(argv)
    if options.wrong:
        ctx.print_error(f"nginx: {options.wrong}")
        return 1
    if options.flags & set("vV?h"):
        ctx.print_error(f"nginx version: nginx/{version}")
        if options.flags & set("?h"):
            ctx.print_error(_USAGE)
        elif "V" in options.flags:
            ctx.print_error(f"configure arguments: --prefix=/etc/nginx --conf-path={CONFIG}")
        return 0
    if options.signal:
        return await _signal(ctx, options.signal, version)
    if options.flags & set("tT"):
        return await check_configuration(
            ctx, version, options.config, options.extra, show="T" in options.flags,
            quiet="q" in options.flags,
        )  # fmt: skip
    extra = options.extra.strip()
    if extra.rstrip("; ") == "daemon off":
        extra = ""
    elif "daemon" not in extra and not _has_daemon_off(ctx.files, options.config):
        return await _in_background(ctx, options, version)
    return await Master(ctx, version, options.config, extra).run()


async def _in_background(ctx: ContainerContext, options: _Options, version: str) -> int:
    """Start nginx as a daemon; like all processes it exits with the container's first one."""
    if await check_configuration(ctx, version, options.config, options.extra, quiet=True):
        return 1
    argv = ["nginx", "-c", options.config, "-g", f"{options.extra} daemon off;".strip()]
    daemon = asyncio.ensure_future(
        ctx.run(argv, stdin=None, stdout=ctx.stdout, stderr=ctx.stderr, interrupt=asyncio.Event())
    )
    Master.daemons[ctx.files] = daemon
    # It listens before the next command of a script runs.
    started = Master.started.setdefault(ctx.files, asyncio.Event())
    listens = asyncio.ensure_future(started.wait())
    await asyncio.wait((daemon, listens), return_when=asyncio.FIRST_COMPLETED)
    listens.cancel()
    Master.started.pop(ctx.files, None)
    return daemon.result() if daemon.done() else 0


def _has_daemon_off(files: Files, config: str) -> bool:
    try:
        words = files.read(config).decode("utf-8", "replace").replace(";", " ; ").split()
    except OSError:
        return True
    return ("daemon", "off") in itertools.pairwise(words)


async def _signal(ctx: ContainerContext, name: str, version: str) -> int:
    master = Master.running.get(ctx.files)
    if master is None:
        ctx.print_error(
            f'nginx: [error] open() "{_PID_FILE}" failed (2: No such file or directory)'
        )
        return 1
    if name in ("stop", "quit"):
        master.stop(is_graceful=name == "quit")
    elif name == "reload":
        if await check_configuration(ctx, version, CONFIG, "", quiet=True):
            return 1
        await master.load()
    ctx.print_error(f"{error_time(ctx.clock.time())} [notice] 24#24: signal process started")
    return 0
