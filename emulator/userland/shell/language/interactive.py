"""Builtins for work at a prompt: aliases, the history, and bash's completion settings."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import whole_number
from podwire.emulator.userland.shell.language.history import History
from podwire.emulator.userland.shell.options import OptionError, Syntax

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.context import ShellContext
    from podwire.emulator.userland.shell.language.interpreter import Interpreter
    from podwire.emulator.userland.shell.options import Arguments

MAX_ALIASES: Final = 1000
# The limit of NAME=VALUE.
MAX_ALIAS_CHARS: Final = 4096
_ALIAS_NAME: Final = re.compile(r"""[^\s/$`=|&;()<>'"\\]+""")
_ALIAS: Final = Syntax("p", in_order=True)
_UNALIAS: Final = Syntax("a", in_order=True)
_HISTORY: Final = Syntax("c", missing="a d n p r s w", most=1)
# The options of ``shopt`` that only concern typing, and those that are off in bash and here.
_OF_TERMINALS: Final = frozenset(
    ("autocd", "cdspell", "checkjobs", "checkwinsize", "cmdhist", "direxpand", "dirspell",
     "histappend", "histreedit", "histverify", "hostcomplete", "lithist", "progcomp")
)  # fmt: skip
_OFF: Final = frozenset(
    ("dotglob", "extglob", "failglob", "globstar", "lastpipe", "nocaseglob", "nocasematch",
     "nullglob", "xpg_echo")
)  # fmt: skip


def parse_builtin(shell: Interpreter, syntax: Syntax, words: list[str]) -> Arguments | None:
    """Parse a builtin's words; None if they are rejected, which does not exit the shell."""
    try:
        return syntax.parse(words)
    except OptionError as error:
        shell.ctx.complain(str(error), words[0])
        return None


async def without_effect(shell: Interpreter, words: list[str]) -> int:
    """Warn about a setting, so that start-up scripts continue; a query fails."""
    shell.ctx.complain("not emulated, and has no effect", words[0])
    return int(all(word.startswith("-") for word in words[1:]))


def alias_definition(name: str, value: str) -> str:
    """Return ``NAME='VALUE'``, quoted for the shell."""
    quoted = value.replace("'", "'\\''")
    return f"{name}='{quoted}'"


def describe_alias(ctx: ShellContext, name: str, value: str) -> str:
    """Return the line of ``type`` for an alias."""
    if ctx.shell == "bash":
        return f"{name} is aliased to `{value}'"
    return f"{name} is an alias for {value}"


async def alias(shell: Interpreter, words: list[str]) -> int:
    """Define the aliases given as ``NAME=VALUE``, and print those given as ``NAME``, or all."""
    ctx, aliases = shell.ctx, shell.state.aliases
    args = parse_builtin(shell, _ALIAS, words)
    if args is None:
        return 2
    prefix = "alias " if ctx.shell == "bash" or "p" in args else ""
    if "p" in args or not args.operands:
        for name, value in sorted(aliases.items()):
            ctx.out(f"{prefix}{alias_definition(name, value)}\n")
    status = 0
    for word in args.operands:
        name, equals, value = word.partition("=")
        if not equals and name in aliases:
            ctx.out(f"{prefix}{alias_definition(name, aliases[name])}\n")
        elif not equals or not _ALIAS_NAME.fullmatch(name):
            ctx.complain(
                f"`{name}': invalid alias name" if equals else f"{name} not found", "alias"
            )
            status = 1
        elif len(word) > MAX_ALIAS_CHARS:
            raise UsageError(f"alias: a definition has at most {MAX_ALIAS_CHARS} characters")
        elif name not in aliases and len(aliases) >= MAX_ALIASES:
            raise UsageError(f"alias: more than {MAX_ALIASES} aliases")
        else:
            aliases[name] = value
    return status


async def unalias(shell: Interpreter, words: list[str]) -> int:
    """Remove the named aliases, or all with ``-a``."""
    args = parse_builtin(shell, _UNALIAS, words)
    if args is None:
        return 2
    if "a" in args:
        shell.state.aliases.clear()
        return 0
    if not args.operands:
        shell.ctx.complain("usage: unalias [-a] name [name ...]", "unalias")
        return 2
    status = 0
    for name in args.operands:
        if shell.state.aliases.pop(name, None) is None:
            shell.ctx.complain(f"{name} not found", "unalias")
            status = 1
    return status


async def shopt(shell: Interpreter, words: list[str]) -> int:
    """Set ``expand_aliases`` or ``inherit_errexit``; reject what would change a script's result."""
    match words[1:]:
        case ["-s" | "-u" as flag, "expand_aliases"]:
            shell.state.expands_aliases = flag == "-s"
        case ["-s" | "-u" as flag, "inherit_errexit"]:
            shell.state.inherits_errexit = flag == "-s"
        case ["-s" | "-u", *names] if _OF_TERMINALS.issuperset(names):
            return await without_effect(shell, words)
        case ["-u", *names] if _OFF.issuperset(names):
            pass
        case _:
            shell.ctx.complain(f"{' '.join(words[1:]) or 'listing'} is not emulated", "shopt")
            return 1
    return 0


async def complete(shell: Interpreter, words: list[str]) -> int:
    """Accept kubectl's completion for an alias if the terminal already provides that."""
    if shell.ctx.console is not None and "__start_kubectl" in words:
        return 0
    return await without_effect(shell, words)


async def history(shell: Interpreter, words: list[str]) -> int:
    """List the commands that the shell has read, or the last N; ``-c`` clears the list."""
    args = parse_builtin(shell, _HISTORY, words)
    if args is None:
        return 2
    if "c" in args:
        shell.state.history = History()
        return 0
    commands, first = shell.state.history
    count = whole_number(args.operands[0]) if args.operands else len(commands)
    if count is None:
        shell.ctx.complain(f"{args.operands[0]}: numeric argument required", "history")
        return 1
    for index in range(max(len(commands) - count, 0), len(commands)):
        shell.ctx.out(f"{first + index:5}  {commands[index]}\n")
    return 0
