"""Shell builtins: the commands that change the shell's state."""

from __future__ import annotations

import asyncio
import posixpath
import re
import shlex
from typing import TYPE_CHECKING, Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.permissions import EXECUTE
from podwire.emulator.userland.shell.context import os_error_text, whole_number
from podwire.emulator.userland.shell.language.arguments import getopts, read
from podwire.emulator.userland.shell.language.interactive import (
    alias,
    alias_definition,
    complete,
    describe_alias,
    history,
    parse_builtin,
    shopt,
    unalias,
    without_effect,
)
from podwire.emulator.userland.shell.language.pipelines import until_interrupted
from podwire.emulator.userland.shell.language.state import (
    OPTIONS,
    LoopControlError,
    ReturnError,
    ShellExitError,
)
from podwire.emulator.userland.shell.mode_changes import changed, symbolic
from podwire.emulator.userland.shell.options import Syntax
from podwire.emulator.userland.shell.run import EXIT_NOT_FOUND, path_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from podwire.emulator.userland.shell.language.interpreter import Interpreter
    from podwire.emulator.userland.shell.language.state import Job

_NAME = re.compile(r"[A-Za-z_]\w*", re.ASCII)
_DECLARE: Final = Syntax("g r x", missing="A a F f I i l n p t u", least=1, in_order=True)
# There are no links, so -L and -P are the same.
_CD: Final = Syntax("L P", missing="e", in_order=True, most=1)
_JOBS: Final = Syntax("p r", missing="l n s x", most=0)
_UMASK: Final = Syntax("p S", most=1)
_UNSET: Final = Syntax("f v", missing="n", in_order=True)
_WAIT: Final = Syntax("n", missing="f p", in_order=True)


def _status(shell: Interpreter, words: Sequence[str]) -> int:
    """The argument of ``exit`` and ``return``; by default the last status."""
    if len(words) < 2:
        return shell.ctx.status
    status = whole_number(words[1])
    if status is None:
        shell.ctx.complain(f"Illegal number: {words[1]}", words[0])
        return 2
    return status & 255


async def _exit(shell: Interpreter, words: list[str]) -> int:
    raise ShellExitError(_status(shell, words))


async def _return(shell: Interpreter, words: list[str]) -> int:
    raise ReturnError(_status(shell, words))


async def _break(shell: Interpreter, words: list[str]) -> int:
    levels = whole_number(words[1]) if len(words) > 1 else 1
    if not levels:
        raise UsageError(f"{words[0]}: Illegal number: {words[1]}")
    if not shell.state.loops:
        return 0
    raise LoopControlError(levels, is_continue=words[0] == "continue")


async def _nothing(shell: Interpreter, words: list[str]) -> int:
    return 0


async def _cd(shell: Interpreter, words: list[str]) -> int:
    ctx = shell.ctx
    args = parse_builtin(shell, _CD, words)
    if args is None:
        return 2
    name = args.operands[0] if args.operands else ctx.env.get("HOME", "/")
    if name == "-":
        name = ctx.env.get("OLDPWD", ctx.cwd)
        ctx.out(f"{name}\n")
    target = posixpath.normpath(ctx.path(name))
    try:
        ctx.files.check_access(target)
        if not ctx.files.is_dir(target):
            raise linux.error(linux.ENOTDIR, path=target)
        ctx.files.check_access(target, EXECUTE)
    except OSError as error:
        text = f"can't cd to {name}"
        if ctx.style == "busybox":
            text += f": {os_error_text(error)}"
        elif ctx.shell == "bash":
            text = f"{name}: {os_error_text(error)}"
        ctx.complain(text, "cd")
        return 2
    ctx.env["OLDPWD"], ctx.cwd = ctx.cwd, target
    return 0


async def _export(shell: Interpreter, words: list[str]) -> int:
    """``export`` and ``readonly``."""
    state, env = shell.state, shell.ctx.env
    marked = state.exported if words[0] == "export" else state.readonly
    names = [word for word in words[1:] if word != "-p"]
    if not names:
        for name in sorted(marked & env.keys()):
            shell.ctx.out(f"{words[0]} {name}={_quoted(env[name])}\n")
    unexport = names[:1] == ["-n"]
    for word in names[unexport:]:
        name, equals, value = word.partition("=")
        if not _NAME.fullmatch(name):
            raise UsageError(f"{words[0]}: {name}: bad variable name")
        if equals:
            state.assign(env, name, value)
        if unexport:
            marked.discard(name)
        else:
            marked.add(name)
    return 0


async def _local(shell: Interpreter, words: list[str]) -> int:
    """``local``, and ``declare`` of bash."""
    state, env = shell.state, shell.ctx.env
    if not state.scopes and words[0] == "local":
        raise UsageError("local: not in a function")
    args = parse_builtin(shell, _DECLARE, words)
    if args is None:
        return 2
    for word in args.operands:
        name, equals, value = word.partition("=")
        if not _NAME.fullmatch(name):
            raise UsageError(f"{words[0]}: {name}: bad variable name")
        is_local = bool(state.scopes) and "g" not in args
        if is_local:
            state.scopes[-1].setdefault(name, env.get(name))
        if equals:
            state.assign(env, name, value)
        for letter, marked in (("r", state.readonly), ("x", state.exported)):
            if letter in args and name not in marked:
                marked.add(name)
                if is_local:
                    state.local_marks.append((len(state.scopes), letter, name))
    return 0


async def _unset(shell: Interpreter, words: list[str]) -> int:
    args = parse_builtin(shell, _UNSET, words)
    if args is None:
        return 2
    for name in args.operands:
        if "f" in args:
            shell.state.functions.pop(name, None)
        elif name in shell.state.readonly:
            raise UsageError(f"unset: {name}: is read only")
        else:
            if shell.ctx.env.pop(name, None) is None:
                shell.state.functions.pop(name, None)
            shell.state.exported.discard(name)
    return 0


async def _set(shell: Interpreter, words: list[str]) -> int:
    state = shell.state
    rest = words[1:]
    if not rest:
        for name, value in sorted(shell.ctx.env.items()):
            shell.ctx.out(f"{name}={_quoted(value)}\n")
        return 0
    while rest and len(rest[0]) > 1 and rest[0][0] in "-+":
        word = rest.pop(0)
        if word == "--":
            state.arguments[1:] = rest
            return 0
        letters = word[1:]
        if letters.endswith("o"):
            state.set_options(letters[:-1], on=word[0] == "-")
            if not rest:
                for name, letter in OPTIONS.items():
                    is_on = (letter or name) in state.options
                    shell.ctx.out(f"{name:15} {'on' if is_on else 'off'}\n")
                return 0
            name = rest.pop(0)
            if name not in OPTIONS:
                raise UsageError(f"set: illegal option -o {name}")
            state.set_options([OPTIONS[name] or name], on=word[0] == "-")
        else:
            state.set_options(letters, on=word[0] == "-")
    if rest:
        state.arguments[1:] = rest[1:] if rest[0] == "-" else rest
    return 0


async def _shift(shell: Interpreter, words: list[str]) -> int:
    count = whole_number(words[1]) if len(words) > 1 else 1
    if count is None or count >= len(shell.state.arguments):
        if count is None or shell.ctx.style != "busybox":
            raise UsageError("shift: can't shift that many")
        return 1
    del shell.state.arguments[1 : count + 1]
    return 0


async def _eval(shell: Interpreter, words: list[str]) -> int:
    return await shell.run_lines(" ".join(words[1:]))


async def _exec(shell: Interpreter, words: list[str]) -> int:
    if len(words) < 2:
        return 0
    shell.state.traps.pop("EXIT", None)
    raise ShellExitError(await shell.external(words[1:], {}, replaces=True))


async def _source(shell: Interpreter, words: list[str]) -> int:
    if len(words) < 2:
        return 2
    ctx, state = shell.ctx, shell.state
    try:
        text = ctx.files.read(ctx.path(words[1])).decode("utf-8", "surrogateescape")
    except OSError as error:
        why = f"can't open '{words[1]}': {os_error_text(error)}"
        ctx.complain(
            why if ctx.style == "busybox" else f"cannot open {words[1]}: No such file", "."
        )
        if ctx.send_prompt is None and not ctx.tty:
            raise ShellExitError(2) from None
        return 2
    arguments = state.arguments
    if len(words) > 2:
        state.arguments = [arguments[0], *words[2:]]
    try:
        return await shell.run_lines(text)
    except ReturnError as return_:
        return return_.status
    finally:
        if len(words) > 2:
            state.arguments = arguments


async def _trap(shell: Interpreter, words: list[str]) -> int:
    from podwire.emulator.userland.shell.commands.processes.kill import signal_name

    traps = shell.state.traps
    rest = [word for word in words[1:] if word not in ("--", "-p")]
    if not rest:
        for trapped, command in traps.items():
            shell.ctx.out(f"trap -- {_quoted(command)} {trapped}\n")
        return 0
    # With one argument, or a number first, signals get their default back.
    action = None if len(rest) == 1 or rest[0].isdecimal() else rest.pop(0)
    for word in rest:
        name = signal_name(word)
        if name is None:
            shell.ctx.complain(f"{word}: invalid signal specification", "trap")
            return 1
        if action is None or action == "-":
            traps.pop(name, None)
        else:
            traps[name] = action
    return 0


async def _kill(shell: Interpreter, words: list[str]) -> int:
    """Replace each job such as ``%1`` by its PID, and run the external ``kill``."""
    rest: list[str] = []
    for word in words[1:]:
        if not word.startswith("%"):
            rest.append(word)
        elif (job := _job(shell, word)) is not None:
            rest.append(str(job.process.pid))
        else:
            shell.ctx.complain(f"{word}: no such job", "kill")
            return 1
    return await shell.external(["kill", *rest], {})


def _job(shell: Interpreter, word: str) -> Job | None:
    """The job that ``%1``, ``%%`` or a pid names."""
    jobs = shell.state.jobs
    if word in ("%%", "%+", "%"):
        return next(reversed(jobs.values()), None)
    number = whole_number(word.lstrip("%"))
    if not word.startswith("%"):
        return jobs.get(number or 0)
    return next((job for job in jobs.values() if job.number == number), None)


async def _wait(shell: Interpreter, words: list[str]) -> int:
    jobs = shell.state.jobs
    args = parse_builtin(shell, _WAIT, words)
    if args is None:
        return 2
    named = [_job(shell, word) for word in args.operands]
    chosen = [job for job in named if job is not None] if named else list(jobs.values())
    if "n" in args:
        return await _wait_for_first(shell, chosen)
    waiting = [job.process.task for job in chosen if not job.process.task.done()]
    if waiting and (status := await until_interrupted(shell, asyncio.wait(waiting))):
        return status
    for job in chosen:
        jobs.pop(job.process.pid, None)
    if not named:
        return 0
    return EXIT_NOT_FOUND if named[-1] is None else named[-1].process.status()


async def _wait_for_first(shell: Interpreter, chosen: list[Job]) -> int:
    """``wait -n``."""
    if not chosen:
        return EXIT_NOT_FOUND
    tasks = [job.process.task for job in chosen]
    first = asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    if status := await until_interrupted(shell, first):
        return status
    process = next(job.process for job in chosen if job.process.task.done())
    shell.state.jobs.pop(process.pid, None)
    return process.status()


async def _jobs(shell: Interpreter, words: list[str]) -> int:
    args = parse_builtin(shell, _JOBS, words)
    if args is None:
        return 2
    jobs = shell.state.jobs or shell.state.parent_jobs
    for job in list(jobs.values()):
        state = "Running"
        if job.process.task.done():
            if job.is_reported or "r" in args:
                continue
            job.is_reported = True
            if "p" not in args:
                del jobs[job.process.pid]
            status = job.process.status()
            state = f"Done({status})" if status else "Done"
        line = f"[{job.number}]+  {state:26} {job.process.command}"
        shell.ctx.out(f"{job.process.pid if 'p' in args else line}\n")
    return 0


async def _type(shell: Interpreter, words: list[str]) -> int:
    status = 0
    for word in words[1:]:
        if (value := shell.state.active_aliases().get(word)) is not None:
            shell.ctx.out(f"{describe_alias(shell.ctx, word, value)}\n")
            continue
        path = path_of(shell.ctx, word)
        if word in shell.state.functions:
            text = " is a function"
        elif word in BUILTINS:
            text = " is a shell builtin"
        elif path is not None:
            text = f" is {path}"
        else:
            text, status = ": not found", EXIT_NOT_FOUND
        shell.ctx.out(f"{word}{text}\n")
    return status


async def _command(shell: Interpreter, words: list[str]) -> int:
    """``command NAME`` runs no function; with -v it reports what would be run."""
    rest = words[1:]
    if rest[:1] in (["-v"], ["-V"]):
        if len(rest) > 1 and (value := shell.state.active_aliases().get(rest[1])) is not None:
            if rest[0] == "-V":
                return await _type(shell, rest)
            shell.ctx.out(f"alias {alias_definition(rest[1], value)}\n")
            return 0
        if len(rest) > 1 and rest[1] in shell.state.functions:
            suffix = " is a function" if rest[0] == "-V" else ""
            shell.ctx.out(f"{rest[1]}{suffix}\n")
            return 0
        return await shell.external(words, {})
    while rest[:1] in (["-p"], ["--"]):
        del rest[0]
    if not rest:
        return 0
    builtin = BUILTINS.get(rest[0])
    return await (builtin(shell, rest) if builtin else shell.external(rest, {}))


async def _time(shell: Interpreter, words: list[str]) -> int:
    began = shell.ctx.clock.time()
    status = await shell.run(words[1:]) if len(words) > 1 else 0
    minutes, seconds = divmod(shell.ctx.clock.time() - began, 60)
    # The CPU time of a single command is not measured.
    shell.ctx.err(f"\nreal\t{minutes:.0f}m{seconds:.3f}s\nuser\t-\nsys\t-\n")
    return status


async def _let(shell: Interpreter, words: list[str]) -> int:
    from podwire.emulator.userland.shell.language.tree import Text

    value = 0
    for word in words[1:]:
        value = await shell.expand.calculate((Text(word, True),))
    return int(value == 0)


async def _umask(shell: Interpreter, words: list[str]) -> int:
    args = parse_builtin(shell, _UMASK, words)
    if args is None:
        return 2
    ctx = shell.ctx
    if not args.operands:
        prefix = ("umask -S " if "S" in args else "umask ") if "p" in args else ""
        ctx.out(f"{prefix}{symbolic(~ctx.umask) if 'S' in args else f'{ctx.umask:04o}'}\n")
        return 0
    text = args.operands[0]
    allowed = changed(~ctx.umask & 0o777, text, is_dir=False)
    if allowed is None:
        ctx.complain(f"{'illegal' if ctx.style == 'busybox' else 'Illegal'} mode: {text}", "umask")
        return 2
    ctx.umask = (allowed if text.isdecimal() else ~allowed) & 0o777
    return 0


def _quoted(value: str) -> str:
    return shlex.quote(value) if value != "" else "''"


BUILTINS: Final[dict[str, Callable[[Interpreter, list[str]], Awaitable[int]]]] = {
    ".": _source,
    ":": _nothing,
    "alias": alias,
    "break": _break,
    "cd": _cd,
    "command": _command,
    "complete": complete,
    "continue": _break,
    "declare": _local,
    "eval": _eval,
    "exec": _exec,
    "exit": _exit,
    "export": _export,
    "getopts": getopts,
    "history": history,
    "jobs": _jobs,
    "kill": _kill,
    "let": _let,
    "local": _local,
    "read": read,
    "readonly": _export,
    "return": _return,
    "set": _set,
    "shift": _shift,
    "shopt": shopt,
    "source": _source,
    "time": _time,
    "trap": _trap,
    "type": _type,
    "typeset": _local,
    "ulimit": without_effect,
    "umask": _umask,
    "unalias": unalias,
    "unset": _unset,
    "wait": _wait,
}
# Builtins that no function replaces, and after which assignments before them stay.
SPECIAL: Final = frozenset(
    (".", ":", "break", "continue", "eval", "exec", "exit", "export", "readonly", "return", "set",
     "shift", "trap", "unset")
)  # fmt: skip
