"""nsenter: runs a program in the namespaces of a process."""

from __future__ import annotations

import getopt
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.shell.commands.table import image_commands
from podwire.emulator.userland.shell.context import whole_number
from podwire.emulator.userland.shell.run import run_command

if TYPE_CHECKING:
    from podwire.agents.kubelet.docker.runtime import Found, Runtime
    from podwire.emulator.userland.shell.context import ShellContext

_SHORT: Final = "+t:m::u::i::n::p::U::C::aF"
_LONG: Final = {
    "target=": "t",
    "mount": "m",
    "uts": "u",
    "ipc": "i",
    "net": "n",
    "pid": "p",
    "user": "U",
    "cgroup": "C",
    "all": "a",
    "no-fork": "F",
}
# The file of a namespace in /proc/PID/ns.
_FILES: Final = {"m": "mnt", "u": "uts", "i": "ipc", "n": "net", "p": "pid"}


async def nsenter(runtime: Runtime, ctx: ShellContext, argv: list[str]) -> int:
    """Run the command, or a shell, in the chosen namespaces of the process ``--target``."""
    try:
        options, words = getopt.getopt(argv[1:], _SHORT.replace("::", ""), list(_LONG))
    except getopt.GetoptError as error:
        ctx.err(f"nsenter: {error}\nTry 'nsenter --help' for more information.\n")
        return 1
    words = words[1:] if words[:1] == ["--"] else words
    target, chosen = "", ""
    for name, value in options:
        letter = _LONG.get(name[2:]) or _LONG.get(f"{name[2:]}=") or name[1:]
        if letter == "t":
            target = value
        else:
            chosen += "muinp" if letter == "a" else letter
    if not target:
        ctx.err("nsenter: no target PID specified\n")
        return 1
    pid = whole_number(target)
    if pid is None:
        ctx.err(f"nsenter: failed to parse pid: '{target}'\n")
        return 1
    found = runtime.by_pid(pid)
    if found is None and not (pid == 1 or ctx.processes.has(pid)):
        file = next((_FILES[letter] for letter in "iunpm" if letter in chosen), "ns")
        ctx.err(f"nsenter: cannot open /proc/{pid}/ns/{file}: No such file or directory\n")
        return 1
    inner = ctx.subshell() if found is None else _entered(ctx, found, chosen)
    return await run_command(inner, words or ["sh"])


def _entered(ctx: ShellContext, found: Found, chosen: str) -> ShellContext:
    """The context with the container's part for each of the chosen namespaces."""
    inner, container, sandbox = ctx.subshell(), found.container, found.worker.sandbox
    if sandbox is None:
        return inner
    if "n" in chosen:
        inner = replace(inner, ns=sandbox.ns, network=sandbox.network)
        if container is not None:
            inner.network = container.network
    if "u" in chosen:
        inner.hostname = sandbox.hostname
    if "m" in chosen and container is None:
        # The pause image has one program.
        inner = replace(inner, commands=image_commands(()), cwd="/")
    elif "m" in chosen and container is not None:
        inner = replace(
            inner,
            commands=container.commands(),
            files=container.files,
            style=container.image.style or inner.style,
            cwd="/",
            prompts=("", ""),
        )
    if "p" in chosen and container is not None:
        inner.processes = container.processes
    return inner
