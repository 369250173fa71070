"""sh, ash and bash: run a command string, a script, or standard input line by line."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import (
    END_OF_INPUT,
    INTERRUPT,
    Command,
    ShellAtPrompt,
    ShellContext,
    os_error_text,
)
from podwire.emulator.userland.shell.input import input_lines
from podwire.emulator.userland.shell.language.builtins import BUILTINS
from podwire.emulator.userland.shell.language.errors import report
from podwire.emulator.userland.shell.language.interpreter import EXIT_SYNTAX, Interpreter
from podwire.emulator.userland.shell.language.parse import parse
from podwire.emulator.userland.shell.language.state import OPTIONS, ShellExitError
from podwire.emulator.userland.shell.language.tokens import IncompleteError
from podwire.emulator.userland.shell.options import not_emulated
from podwire.emulator.userland.shell.prompt import prompt
from podwire.emulator.userland.shell.run import EXIT_SIGINT

# The limit of one command on standard input.
MAX_COMMAND_CHARS: Final = 256 * 1024
# An incomplete command up to this length is parsed again with each new line, so that errors are
# reported immediately; a longer one only with a line that may complete it.
SHORT_COMMAND_CHARS: Final = 4096


async def shell(ctx: ShellContext, argv: list[str]) -> int:
    """Run the text after ``-c``, a file, or standard input."""
    words = list(argv[1:])
    ctx = replace(ctx, shell="bash" if argv[0] == "bash" else "sh")
    options: list[str] = []
    has_text = reads_input = False
    while words and len(words[0]) > 1 and words[0][0] in "-+":
        word = words.pop(0)
        if word == "--":
            break
        if word in ("--login", "--noprofile", "--norc", "--posix"):
            continue
        if word.startswith("--"):
            raise not_emulated(word, EXIT_SYNTAX)
        has_text = has_text or "c" in word
        reads_input = reads_input or "s" in word
        options += [letter for letter in word[1:] if letter not in "cilos"]
        if "o" in word and words:
            name = words.pop(0)
            options.append(OPTIONS.get(name) or name)
    try:
        if has_text and not words:
            ctx.err(f"{argv[0]}: -c: option requires an argument\n")
            return EXIT_SYNTAX
        if has_text:
            inner = replace(ctx.subshell(), script="", line=1)
            shell_ = Interpreter(inner, words[1:] or [argv[0]], options=options)
            return await shell_.run_text(words[0])
        if words and not reads_input:
            try:
                script = ctx.files.read(ctx.path(words[0])).decode("utf-8", "surrogateescape")
            except OSError as error:
                ctx.err(f"{argv[0]}: can't open '{words[0]}': {os_error_text(error)}\n")
                return EXIT_SYNTAX
            inner = replace(ctx.subshell(), script=words[0], line=1)
            return await Interpreter(inner, words, options=options).run_text(script)
        if ctx.stdin is None:
            return 0
        shell_ = Interpreter(ctx.subshell(), [argv[0], *words], options=options)
    except UsageError as error:
        ctx.err(f"{argv[0]}: {error}\n")
        return EXIT_SYNTAX
    if _is_interactive(ctx):
        shell_.state.is_interactive = shell_.state.expands_aliases = True
        shell_.state.aliases.update(ctx.console.aliases if ctx.console else {})
    this = asyncio.current_task()
    process = shell_.register(this) if this else None
    try:
        return await shell_.finish(await _read_and_run(shell_, argv[0]))
    finally:
        shell_.hang_up()
        if process:
            ctx.processes.running.pop(process.pid, None)


def _is_interactive(ctx: ShellContext) -> bool:
    return ctx.tty or ctx.send_prompt is not None


async def _read_and_run(shell_: Interpreter, name: str) -> int:
    """Run the commands on standard input, each as soon as its last line has arrived."""
    ctx, state = shell_.ctx, shell_.state
    text, until, ctx.status = "", "", 0
    await _prompt(shell_)
    async for line in input_lines(replace(ctx, send_prompt=None), (), name):
        # Ctrl-C has interrupted the last command, not the shell.
        ctx.interrupt.clear()
        if ctx.console is not None and ctx.send_prompt is not None:
            ctx.console.at_prompt = None
        if line == END_OF_INPUT and ctx.send_prompt is not None:
            break
        text, until = ("", "") if line == INTERRUPT else (f"{text}{line}\n", until)
        try:
            if until not in line and SHORT_COMMAND_CHARS < len(text) <= MAX_COMMAND_CHARS:
                await _prompt(shell_, continued=True)
                continue
            tree = parse(text.removesuffix("\n"), more=True, aliases=state.active_aliases())
        except IncompleteError as error:
            if len(text) <= MAX_COMMAND_CHARS:
                until = error.until
                await _prompt(shell_, continued=True)
                continue
            report(ctx, error)
            ctx.status = EXIT_SYNTAX
        except UsageError as error:
            _remember(shell_, text)
            report(ctx, error)
            ctx.status = EXIT_SYNTAX
        else:
            _remember(shell_, text)
            try:
                ctx.status = await shell_.run_tree(tree)
            except ShellExitError as exit_:
                return exit_.status
            if ctx.interrupt.is_set() and not _is_interactive(ctx):
                return EXIT_SIGINT
        text, until = "", ""
        await _prompt(shell_)
    if text:
        try:
            return await shell_.run_tree(parse(text, aliases=state.active_aliases()))
        except ShellExitError as exit_:
            return exit_.status
        except UsageError as error:
            report(ctx, error)
            return EXIT_SYNTAX
    return ctx.status


def _remember(shell_: Interpreter, text: str) -> None:
    """Add a command to the history of an interactive shell."""
    if _is_interactive(shell_.ctx) and text.strip():
        shell_.state.history = shell_.state.history.with_command(text.removesuffix("\n"))


async def _prompt(shell_: Interpreter, *, continued: bool = False) -> None:
    ctx, state = shell_.ctx, shell_.state
    text = "> " if continued else prompt(ctx)
    if ctx.send_prompt is None and ctx.tty:
        ctx.out(text)
    await ctx.stdout.drain()
    await ctx.stderr.drain()
    # Let other tasks of the node run, also if many lines are available immediately.
    await asyncio.sleep(0)
    if ctx.send_prompt is not None:
        if ctx.console is not None:
            names = (*BUILTINS, *state.functions)
            ctx.console.at_prompt = ShellAtPrompt(ctx, state.active_aliases(), names)
        await ctx.send_prompt(text)


COMMAND: Final = Command(shell, usage="sh [-eux] [-o OPTION] [-c TEXT|FILE] [ARGUMENT]...")
