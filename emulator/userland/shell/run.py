"""Runs one command with its arguments; ``language`` runs whole shell scripts."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import PodwireError
from podwire.emulator.base.owner import CURRENT_OWNER, Owner, is_in_probe
from podwire.emulator.base.waits import run_until_set
from podwire.emulator.userland.permission_checks import are_permissions_checked
from podwire.emulator.userland.permissions import EXECUTE, READ
from podwire.emulator.userland.shell.context import os_error_text
from podwire.emulator.userland.shell.net_files import with_net_files
from podwire.emulator.userland.shell.options import OptionError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.userland.shell.context import Files, ShellContext

# Their errors begin with the path by which they were called.
_SHELLS: Final = ("sh", "ash", "bash")
# Tools that may need CAP_NET_ADMIN, by their name up to the first dash.
_ADMIN_TOOLS: Final = frozenset(
    (
        *("arp", "brctl", "bridge", "conntrack", "ifconfig"),
        *("ip6tables", "ipset", "iptables", "nft", "route"),
    )
)
# EX_SOFTWARE of sysexits.h; with 1, a failure of grep or test would look like a result.
EXIT_INTERNAL: Final = 70
EXIT_NOT_EXECUTABLE: Final = 126
EXIT_NOT_FOUND: Final = 127
EXIT_SIGINT: Final = 128 + 2
EXIT_SIGPIPE: Final = 128 + 13
# The longest first line of a script that Linux reads.
MAX_SHEBANG_BYTES: Final = 256


def base_name(word: str) -> str:
    """``ip`` of ``/sbin/ip``."""
    return word.rpartition("/")[2] if word.startswith(("/", "./")) else word


def path_of(ctx: ShellContext, word: str) -> str | None:
    """Where the command is that a word runs, None if there is none."""
    name = base_name(word)
    if "/" in word and is_script(ctx.files, ctx.path(word)):
        return word
    if ctx.commands.find(name) is None:
        return None
    return f"/usr/bin/{name}" if name == word else word


def is_script(files: Files, path: str) -> bool:
    """True for the path of a file, which a shell or its own interpreter can run."""
    return files.exists(path) and not files.is_dir(path)


def is_denied(files: Files, path: str) -> bool:
    """Return whether permissions prevent running a script, which its interpreter has to read."""
    try:
        files.check_access(path, READ | EXECUTE)
    except OSError as error:
        return isinstance(error, PermissionError) and are_permissions_checked()
    return False


def script_line(ctx: ShellContext, argv: Sequence[str]) -> list[str]:
    """The command line that runs a script, according to its first line ``#!…``."""
    first = ctx.files.read_part(ctx.path(argv[0]), 0, MAX_SHEBANG_BYTES).partition(b"\n")[0]
    words = first.decode("utf-8", "replace").removeprefix("#!").split()
    if not first.startswith(b"#!") or not words:
        return ["sh", *argv]
    if base_name(words[0]) == "env":
        words = [word for word in words[1:] if word != "-S"] or ["sh"]
    return [*words, *argv]


async def run_command(ctx: ShellContext, argv: Sequence[str]) -> int:
    """Run a command and return its exit status.

    For an unknown command, the error of the context's shell is printed and the status is 127.
    """
    if not argv:
        return 0
    ctx.kernel.expose(ctx.ns)
    try:
        return await _run(ctx, argv)
    except Exception as error:
        return report_failure(ctx, base_name(argv[0]), error)


def report_failure(ctx: ShellContext, name: str, error: Exception) -> int:
    """Print one line for the exception that ended a command, and return the exit status."""
    while isinstance(error, ExceptionGroup):  # the first task that failed has ended the command
        error = error.exceptions[0]
    if isinstance(error, BrokenPipeError):
        return EXIT_SIGPIPE
    status = error.status if isinstance(error, OptionError) else 1
    if isinstance(error, PodwireError):
        text = str(error)
    elif isinstance(error, OSError):
        # Commands report errors of the files they are given; the rest are those of their output.
        text = f"{error.filename or 'write error'}: {os_error_text(error)}"
    else:
        ctx.log.error("internal error of the command %r on %s", name, ctx.hostname, exc_info=error)
        text = f"internal error ({type(error).__name__}); the node's log has the details"
        status = EXIT_INTERNAL
    with contextlib.suppress(OSError):  # standard error may be closed
        ctx.err(f"{name}: {text}\n")
    return status


async def _run(ctx: ShellContext, argv: Sequence[str]) -> int:
    if "/" in argv[0] and is_script(ctx.files, ctx.path(argv[0])):
        if is_denied(ctx.files, ctx.path(argv[0])):
            return _report_denied(ctx, argv[0])
        argv = script_line(ctx, argv)
    name = base_name(argv[0])
    command = ctx.commands.find(name)
    if command is None:
        if "/" in argv[0] and is_denied(ctx.files, ctx.path(argv[0])):
            return _report_denied(ctx, argv[0])
        ctx.complain(f"{argv[0]}: not found")
        return EXIT_NOT_FOUND
    if name.partition("-")[0] in _ADMIN_TOOLS and (status := _deny(ctx, name, argv[1:])):
        return status
    if name in _SHELLS:
        ctx = replace(ctx, shell_path=argv[0])
    ctx.files = with_net_files(
        ctx.files, ctx.ns, ctx.clock.time, ctx.warn, ctx.may_set_sysctls, ctx.umask
    )
    token = CURRENT_OWNER.set(_owner(ctx, name))
    try:
        work = command.run(ctx, [name, *argv[1:]])
        if command.interruptible:
            work = run_until_set(ctx.interrupt, work, EXIT_SIGINT, name="shell.command")
        status = await work
        await ctx.stdout.drain()
        await ctx.stderr.drain()
    finally:
        # The garbage collector closes an abandoned coroutine in another context.
        with contextlib.suppress(ValueError):
            CURRENT_OWNER.reset(token)
    return status


def _report_denied(ctx: ShellContext, word: str) -> int:
    ctx.complain(f"{word}: Permission denied")
    return EXIT_NOT_EXECUTABLE


def _deny(ctx: ShellContext, name: str, words: Sequence[str]) -> int:
    """Report that a command lacks CAP_NET_ADMIN and return its exit status; 0 if it may run."""
    if ctx.network.credentials.may_configure_network:
        return 0
    from podwire.emulator.userland.shell.commands.net.privileges import NET_ADMIN_HINT, denial

    found = denial(name, words, is_busybox=ctx.style == "busybox")
    if found is None:
        return 0
    ctx.err(f"{found[0]}\n{NET_ADMIN_HINT}\n")
    return found[1]


def _owner(ctx: ShellContext, name: str) -> Owner:
    """Describe a command for ``ss -p``; it has the PID of the job or container that runs it."""
    parent, processes = CURRENT_OWNER.get(), ctx.processes
    pid = processes.first_pid if ctx.is_first else 0
    if parent is not None and parent.pid_namespace is processes.running:
        pid = parent.pid
    return Owner(name, pid, processes.running, ctx.uid, ctx.groups[0], parent, is_in_probe())
