"""The syntax of httpd.conf: directives and sections, with their source locations."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from podwire.emulator.base.errors import PodwireError

_WORD: Final = re.compile(r'"((?:[^"\\]|\\.)*)"?|\'([^\']*)\'?|(\S+)')


class ConfigError(PodwireError):
    """The server would not start; the message has its lines."""


class Directive(NamedTuple):
    """A directive, or a section with those in it."""

    name: str
    args: tuple[str, ...]
    file: str
    line: int
    block: tuple[Directive, ...] | None = None

    def error(self, text: str) -> ConfigError:
        """The error of a directive that was understood and is wrong."""
        return ConfigError(f"AH00526: Syntax error on line {self.line} of {self.file}:\n{text}")

    def plain_error(self, text: str) -> ConfigError:
        """The error while the file is still being read."""
        return ConfigError(f"httpd: Syntax error on line {self.line} of {self.file}: {text}")


def parse(text: str, file: str) -> tuple[Directive, ...]:
    """The directives of a file; raises ConfigError."""
    open_sections: list[tuple[Directive, list[Directive]]] = []
    found: list[Directive] = []
    for number, line in _lines(text):
        if line.startswith("</"):
            name = line[2:].rstrip("> ")
            here = Directive(name, (), file, number)
            if not open_sections:
                raise here.plain_error(f"</{name}> without matching <{name}> section")
            section, outer = open_sections.pop()
            if section.name.lower() != name.lower():
                raise here.plain_error(f"Expected </{section.name}> but saw </{name}>")
            outer.append(section._replace(block=tuple(found)))
            found = outer
        elif line.startswith("<"):
            name, *args = _words(line[1:].rstrip().removesuffix(">"))
            open_sections.append((Directive(name, tuple(args), file, number, ()), found))
            found = []
        else:
            name, *args = _words(line)
            found.append(Directive(name, tuple(args), file, number))
    if open_sections:
        section = open_sections[-1][0]
        raise section.plain_error(f"{file}:{section.line}: <{section.name}> was not closed.")
    return tuple(found)


def _lines(text: str) -> list[tuple[int, str]]:
    """Lines that are no comments, with their numbers; a backslash continues one."""
    found: list[tuple[int, str]] = []
    begun = ""
    for number, line in enumerate(text.splitlines(), 1):
        whole = begun + line
        if whole.endswith("\\"):
            begun = whole[:-1]
            continue
        begun = ""
        if (whole := whole.strip()) and not whole.startswith("#"):
            found.append((number, whole))
    return found


def _words(line: str) -> list[str]:
    words = []
    for match in _WORD.finditer(line):
        quoted, single, plain = match.groups()
        if quoted is not None:
            words.append(quoted.replace('\\"', '"').replace("\\\\", "\\"))
        else:
            words.append(plain if plain is not None else single)
    return words or [""]
