"""The subcommands with their options, and the command lines that the manual shows."""

from __future__ import annotations

import contextlib
import json
import re
import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from tests.released.manual.pages import inline_code, listings, read_pages
from tests.released.manual.upgrade_steps import Difference

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.released.checkout import Checkout

_PROBE: Final = Path(__file__).with_name("parser_probe.py")
_PROGRAM: Final = re.compile(r"(?:^|[ (]|bin/)podwire (?=[a-z-])")
_REDIRECTION: Final = re.compile(r" \d>")
# The numbers of values that include others, in the notation of argparse.
_WIDER: Final = {"?": ("0", "1"), "+": ("1",), "*": ("0", "1", "?", "+")}


def record(checkout: Checkout) -> dict[str, Any]:
    """Return the commands and the lines; a mere mention such as ``podwire cut`` is no line."""
    lines: set[str] = set()
    for page in read_pages(checkout.path).values():
        scripts = (each.replace("\\\n", " ") for each in listings(page, "sh"))
        for text in (*"\n".join(scripts).splitlines(), *inline_code(page)):
            lines.update(command_lines_in(text))
    commands, errors = _probe(checkout, sorted(lines))
    return {"commands": commands, "lines": sorted(lines - errors.keys() - commands.keys())}


def command_lines_in(text: str) -> Iterator[str]:
    """Yield each call of ``podwire`` in a line of shell code."""
    for program in _PROGRAM.finditer(text):
        rest = _REDIRECTION.sub(" >", text[program.end() :])
        lexer = shlex.shlex(rest, posix=True, punctuation_chars=True)
        lexer.whitespace_split = True
        words = ["podwire"]
        with contextlib.suppress(ValueError):  # the quotes around a substitution
            for word in lexer:
                if word and not word.strip(lexer.punctuation_chars):
                    break
                words.append(word)
        yield shlex.join(words)


def differences(recorded: dict[str, Any], checkout: Checkout) -> Iterator[Difference]:
    commands, errors = _probe(checkout, recorded["lines"])
    yield from changed_commands(recorded["commands"], commands)
    for line, error in errors.items():
        yield rejected_line(line, error, commands)


def changed_commands(before: dict[str, Any], now: dict[str, Any]) -> Iterator[Difference]:
    """Yield what breaks command lines: removals, narrower options, and new required ones."""
    for command, options in before.items():
        if command not in now:
            if command.rpartition(" ")[0] in now:
                yield Difference(command, "the subcommand is gone")
            continue
        for option, new in now[command].items():
            if "required" in new and "required" not in options.get(option, {}):
                yield _about(command, option, "is now required")
        for option, old in options.items():
            if problem := _narrowing(old, now[command].get(option)):
                yield _about(command, option, problem)


def _about(command: str, option: str, problem: str) -> Difference:
    name = f"{command} {option}" if option.startswith("-") else command
    return Difference(name, f"{option} {problem}")


def _narrowing(old: dict[str, Any], new: dict[str, Any] | None) -> str:
    if new is None:
        return "is gone"
    if old["values"] not in (new["values"], *_WIDER.get(new["values"], ())):
        return f"took {old['values']} values, and takes {new['values']}"
    if "choices" in new and (lost := {*old.get("choices", ["other values"])} - {*new["choices"]}):
        return f"rejects {', '.join(sorted(lost))}"
    return ""


def rejected_line(line: str, error: str, commands: dict[str, Any]) -> Difference:
    """Return a line's difference, whose cause is a lost subcommand or an option in the error."""
    words = shlex.split(line)
    command = words.pop(0)
    while words and f"{command} {words[0]}" in commands:
        command += f" {words.pop(0)}"
    mentioned = {*re.findall(r"[\w-]+", error)}
    has_subcommands = any(each.startswith(f"{command} ") for each in commands)
    suspects = words[:1] if has_subcommands else [each for each in words if each.startswith("-")]
    names = (each.partition("=")[0] for each in suspects)
    causes = tuple(f"{command} {name}" for name in names if name in mentioned)
    return Difference(line, error, causes)


def _probe(checkout: Checkout, lines: list[str]) -> tuple[dict[str, Any], dict[str, str]]:
    """Return a checkout's commands, and the error of each line that it rejects."""
    is_at_top = (checkout.path / "podwire/cli").is_dir()  # not yet in 0.7.0
    module = "podwire.cli.main" if is_at_top else "podwire.emulator.cli.main"
    words = json.dumps([shlex.split(line)[1:] for line in lines])
    found = json.loads(checkout.run(sys.executable, "-P", str(_PROBE), module, stdin=words))
    errors = zip(lines, found["errors"], strict=True)
    return found["commands"], {line: error for line, error in errors if error}
