"""nsenter: runs a program in other namespaces."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.permissions import ROOT
from podwire.emulator.userland.shell.commands.table import image_commands
from podwire.emulator.userland.shell.context import whole_number
from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.run import run_command

if TYPE_CHECKING:
    from podwire.agents.kubelet.docker.runtime import Found, Runtime
    from podwire.emulator.userland.shell.context import ShellContext

# Short options are flags, so that they can be combined; -n/PATH is converted to --net=/PATH.
_SYNTAX: Final = Syntax(
    "t|target= a|all F|no-fork m u i n p U C mount=? uts=? ipc=? net=? pid=? user=? cgroup=?",
    missing="S|setuid G|setgid r|root w|wd W|wdns T|time Z|follow-context preserve-credentials",
    in_order=True,
)
# The long option of each short one, in the order in which the namespaces are opened.
_KINDS: Final = {
    "U": "user", "C": "cgroup", "i": "ipc", "u": "uts", "n": "net", "p": "pid", "m": "mount",
}  # fmt: skip
_SHORT_WITH_PATH: Final = re.compile(r"^-([UCiunpm])(?=[./])")
_NAMESPACE_FILE: Final = re.compile(
    r"(?:/var)?/run/netns/(?P<name>[^/]+)|/proc/(?P<pid>[0-9]{1,10})/ns/(?P<kind>\w+)"
)


async def nsenter(runtime: Runtime, ctx: ShellContext, argv: list[str]) -> int:
    """Run the command, or a shell, in the namespaces of files or of the process ``--target``."""
    args = _SYNTAX.parse([_SHORT_WITH_PATH.sub(_as_long_option, word) for word in argv])
    target = args.value("t", "")
    if target and whole_number(target) is None:
        raise UsageError(f"failed to parse pid: '{target}'")
    chosen = [kind for letter, kind in _KINDS.items() if args.flags & {letter, kind, "a"}]
    if not (target or chosen):
        raise UsageError("no target PID specified")
    inner = ctx.subshell()
    for kind in chosen:
        file = "mnt" if kind == "mount" else kind
        path = args.value(kind) or (target and f"/proc/{target}/ns/{file}")
        if not path:
            raise UsageError(f"neither filename nor target pid supplied for ns/{file}")
        inner = _enter(runtime, ctx, inner, file, path)
    return await run_command(inner, argv[len(argv) - len(args.operands) :] or ["sh"])


def _as_long_option(short: re.Match[str]) -> str:
    return f"--{_KINDS[short[1]]}="


def _enter(
    runtime: Runtime, ctx: ShellContext, inner: ShellContext, kind: str, path: str
) -> ShellContext:
    """Move ``inner`` to the namespace of a file that ``ctx`` opens; raises UsageError."""
    file = _NAMESPACE_FILE.fullmatch(ctx.path(path))
    pid = int(file["pid"] or 0) if file else 0
    found = runtime.by_pid(pid)
    if not (found or pid == 1 or ctx.processes.has(pid) or ctx.files.exists(ctx.path(path))):
        raise UsageError(f"cannot open {path}: No such file or directory")
    if file is None or (file["kind"] or "net") != kind:
        raise UsageError(f"reassociate to namespace 'ns/{kind}' failed: Invalid argument")
    if found is not None:
        return _in_container(inner, found, kind)
    if kind == "net":
        inner.ns = ctx.kernel.netns(file["name"]) if file["name"] else ctx.kernel.root
        inner.network = type(ctx.network)(inner.ns, ctx.network.loop)
    return inner


def _in_container(inner: ShellContext, found: Found, kind: str) -> ShellContext:
    """The context with the container's part for one kind of namespace."""
    container, sandbox = found.container, found.worker.sandbox
    if sandbox is None:
        return inner
    if kind == "net":
        inner = replace(inner, ns=sandbox.ns, network=sandbox.network)
        if container is not None:
            inner.network = container.network
    if kind == "uts":
        inner.hostname = sandbox.hostname
    if kind == "mnt" and container is None:
        # The pause image has one program.
        inner = replace(inner, commands=image_commands(()), cwd="/")
    elif kind == "mnt" and container is not None:
        inner = replace(
            inner,
            commands=container.commands(),
            files=container.files.as_user(ROOT),
            style=container.image.style or inner.style,
            cwd="/",
            prompts=("", ""),
        )
    if kind == "pid" and container is not None:
        inner.processes = container.processes
    return inner
