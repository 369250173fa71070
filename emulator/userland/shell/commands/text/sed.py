"""sed."""

from __future__ import annotations

from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text


async def sed(ctx: ShellContext, argv: list[str]) -> int:
    """Edit files or standard input line by line; -i changes the files."""
    from podwire.emulator.userland.shell.sed.parse import parse
    from podwire.emulator.userland.shell.sed.run import Editor

    words = list(argv[1:])
    scripts: list[str] = []
    names: list[str] = []
    flags: set[str] = set()
    suffix = ""
    while words:
        word = words.pop(0)
        if word == "--":
            names += words
            break
        if word in _LONG:
            word = _LONG[word]
        if word.startswith("--expression="):
            scripts.append(word.partition("=")[2])
            continue
        if len(word) < 2 or word[0] != "-":
            names.append(word)
            continue
        letters = word[1:]
        while letters:
            letter, letters = letters[0], letters[1:]
            if letter in "ef":
                if not (letters or words):
                    ctx.err(COMMAND.usage)
                    return 1
                value, letters = letters or words.pop(0), ""
                if letter == "f":
                    try:
                        value = ctx.files.read(ctx.path(value)).decode("utf-8", "surrogateescape")
                    except OSError as error:
                        ctx.err(f"sed: {value}: {os_error_text(error)}\n")
                        return 1
                scripts.append(value.removesuffix("\n"))
            elif letter == "i":
                suffix, letters = letters, ""
                flags.add(letter)
            elif letter in "nErsuz":
                flags.add(letter)
            else:
                ctx.err(f"sed: invalid option -- '{letter}'\n{COMMAND.usage}")
                return 1
    if not scripts:
        if not names:
            ctx.err(COMMAND.usage)
            return 1
        scripts.append(names.pop(0))
    try:
        commands = parse("\n".join(scripts), extended=bool(flags & {"E", "r"}))
        editor = Editor(ctx, commands, is_quiet="n" in flags)
        if "i" in flags:
            return await editor.edit_files(names, suffix)
        return await editor.edit_input(names)
    except UsageError as error:
        ctx.err(f"sed: {error}\n")
        return 1


_LONG: Final = {
    "--quiet": "-n", "--silent": "-n", "--regexp-extended": "-E", "--in-place": "-i",
    "--expression": "-e", "--file": "-f",
}  # fmt: skip
COMMAND: Final = Command(
    sed,
    usage="Usage: sed [-i[SUFFIX]nE] [-f FILE]... [-e SCRIPT]... [SCRIPT] [FILE]...\n",
    interruptible=True,
)
