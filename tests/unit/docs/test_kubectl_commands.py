"""The built-in kubectl accepts the kubectl commands of the manual, for readers who have no other.

tests/e2e/docs runs the commands of some pages; this test parses those of all pages.
"""

from __future__ import annotations

import itertools
import re
import shlex
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.commands.kubectl.command_line import read_command_line
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Iterator

SHELL_BLOCK: Final = re.compile(r"^ *```(?:sh|bash|console)\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
# At the start of a command, with or without "podwire kubectl" and its own options.
COMMAND: Final = re.compile(
    r"(?:^|[|;&(]|\$ |-- |podwire )\s*kubectl(?: --name \S+| --builtin)* (.*)", re.MULTILINE
)


def commands_in(markdown: str) -> Iterator[list[str]]:
    """Yield the arguments of each kubectl command, up to the next operator of the shell."""
    for block in SHELL_BLOCK.findall(markdown):
        for line in COMMAND.findall(block.replace("\\\n", " ")):
            words = shlex.shlex(line, posix=True, punctuation_chars=True)
            words.whitespace_split = True
            yield list(itertools.takewhile(lambda word: word[:1] not in tuple("|;&<>)"), words))


def test_the_built_in_kubectl_accepts_every_documented_command() -> None:
    count, rejected = 0, []
    for page in (ROOT / "README.md", *sorted((ROOT / "docs").glob("*.md"))):
        for words in commands_in(page.read_text()):
            count += 1
            try:
                read_command_line(words)
            except UsageError as error:
                rejected.append(f"{page.name}: kubectl {shlex.join(words)}: {error}")
    assert rejected == []
    assert count > 50
