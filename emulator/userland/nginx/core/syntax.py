"""The language of nginx's configuration files: words, quotes, comments, blocks, ``include``.

Errors use nginx's messages and the line number at which nginx detects them: that of the
``;`` or ``{`` that ends a directive.
"""

from __future__ import annotations

import fnmatch
import posixpath
import re
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from podwire.emulator.base import linux
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

# NGX_CONF_BUFFER: no word of a real configuration may be longer.
MAX_WORD_BYTES: Final = 4096
# The name of the file for directives of ``-g``.
COMMAND_LINE: Final = "command line"
# The real nginx has no limit and stops at that of open files.
MAX_INCLUDE_DEPTH: Final = 50
# The rest of a run of characters that have no special meaning in their place.
_BLANKS: Final = re.compile(r"[ \t\r\n]*")
_PLAIN: Final = re.compile(r"[^ \t\r\n;{\\]*")
_QUOTED: Final = re.compile(r"""[^"'\\]*""")
_ESCAPES: Final = {'"': '"', "'": "'", "\\": "\\", "t": "\t", "r": "\r", "n": "\n"}


class ConfigError(UsageError):
    """nginx rejects the configuration; the text is what follows ``[emerg]``."""


class Files(Protocol):
    """What the configuration and the answers need of a file system."""

    def read(self, path: str) -> bytes: ...

    def size(self, path: str) -> int: ...

    def check_access(self, path: str, wanted: int = 0) -> None: ...

    def listdir(self, path: str) -> list[str]: ...

    def is_dir(self, path: str) -> bool: ...

    def exists(self, path: str) -> bool: ...

    def mtime(self, path: str) -> float: ...


class Directive(NamedTuple):
    """A directive with its arguments; ``block`` is None if it ends with ``;``."""

    name: str
    args: tuple[str, ...]
    file: str
    line: int
    block: tuple[Directive, ...] | None = None
    # Where the block ends.
    last_line: int = 0

    def error(self, text: str) -> ConfigError:
        """An error in this directive."""
        return ConfigError(f"{text} in {_place(self.file, self.line)}")


def condition_words(directive: Directive) -> list[str]:
    """Return the arguments of an ``if`` without the parentheses; raises ConfigError."""
    words = list(directive.args)
    if not words[0].startswith("("):
        raise directive.error(f'invalid condition "{words[0]}"')
    if not words[-1].endswith(")"):
        raise directive.error(f'invalid condition "{words[-1]}"')
    words[:1] = [] if words[0] == "(" else [words[0][1:]]
    if words == [")"]:
        raise directive.error('invalid condition ")"')
    words[-1:] = [] if words[-1] == ")" else [words[-1][:-1]]
    return words


def _place(file: str, line: int) -> str:
    return file if file == COMMAND_LINE else f"{file}:{line}"


class _Words:
    """Reads a file up to the end of one directive after the other."""

    def __init__(self, text: str, file: str) -> None:
        self._text = text
        self._at = 0
        self.file = file
        self.line = 1

    def error(self, text: str, line: int = 0) -> ConfigError:
        return ConfigError(f"{text} in {_place(self.file, line or self.line)}")

    def next(self) -> tuple[list[str], str]:
        """The words up to ``;``, ``{`` or ``}``, and that character; "" at the end of the file."""
        words: list[str] = []
        text = self._text
        while self._at < len(text):
            char = text[self._at]
            if char in " \t\r\n":
                self._skip_run(_BLANKS)
            elif char == "#":
                end = text.find("\n", self._at)
                self._at = len(text) if end < 0 else end
            elif char in ";{":
                self._skip(1)
                if not words:
                    raise self.error(f'unexpected "{char}"')
                return words, char
            elif char == "}":
                self._skip(1)
                if words:
                    raise self.error('unexpected "}"')
                return words, char
            else:
                words.append(self._quoted(char) if char in "\"'" else self._plain())
        if words:
            raise self.error('unexpected end of file, expecting ";" or "}"')
        return words, ""

    def _skip(self, count: int) -> str:
        skipped = self._text[self._at : self._at + count]
        self.line += skipped.count("\n")
        self._at += count
        return skipped

    def _skip_run(self, rest: re.Pattern[str]) -> str:
        """Skip one character, and those after it that match."""
        run = rest.match(self._text, self._at + 1)
        assert run is not None
        return self._skip(run.end() - self._at)

    def _escape(self) -> str:
        pair = self._skip(2)
        return _ESCAPES.get(pair[1:], pair)

    def _quoted(self, quote: str) -> str:
        start, size = self.line, 0
        found: list[str] = []
        self._skip(1)
        while self._at < len(self._text):
            char = self._text[self._at]
            if char == quote:
                self._skip(1)
                after = self._text[self._at : self._at + 1]
                if after and after not in " \t\r\n;{)":
                    raise self.error(f'unexpected "{after}"')
                return "".join(found)
            found.append(self._escape() if char == "\\" else self._skip_run(_QUOTED))
            size += 1 if char == "\\" else len(found[-1].encode("utf-8", "surrogateescape"))
            if size > MAX_WORD_BYTES:
                text = f'too long parameter, probably missing terminating "{quote}" character'
                raise self.error(text, start)
        raise self.error('unexpected end of file, expecting ";" or "}"')

    def _plain(self) -> str:
        start = self.line
        found: list[str] = []
        while self._at < len(self._text):
            char = self._text[self._at]
            if char in " \t\r\n;" or (char == "{" and found[-1:] != ["$"]):
                break
            found += [self._escape()] if char == "\\" else self._skip_run(_PLAIN)
            if len(found) > MAX_WORD_BYTES:
                raise self.error(f'too long parameter "{"".join(found[:10])}..." started', start)
        return "".join(found)


class Reader:
    """Reads a configuration with the files that it includes.

    ``check(directive, context, has_block)`` is called for each directive as soon as it is read, as
    nginx does; it returns the context of the directive's block.  Blocks for which it returns ""
    hold free text: those of ``types`` and ``map``.
    """

    def __init__(
        self,
        files: Files,
        prefix: str,
        check: Callable[[Directive, str, bool], str],
    ) -> None:
        self._files = files
        self._prefix = prefix
        self._check = check
        self._depth = 0
        # Every file that was read with its text, in order, for ``nginx -T``.
        self.texts: dict[str, str] = {}

    def read(self, path: str) -> tuple[Directive, ...]:
        """Read the main file; raises ConfigError."""
        return tuple(self._file(path, "main", None))

    def read_text(self, text: str, name: str = COMMAND_LINE) -> tuple[Directive, ...]:
        """Read directives of the main context that are given as text."""
        return tuple(self._block(_Words(text, name), "main", within=False))

    def _file(self, path: str, context: str, by: Directive | None) -> Iterator[Directive]:
        try:
            text = self._files.read(path).decode("utf-8", "surrogateescape")
        except OSError as error:
            found = f'open() "{path}" failed ({linux.errno_of(error)}: {error.strerror})'
            raise by.error(found) if by else ConfigError(found) from None
        self.texts[path] = text
        if self._depth >= MAX_INCLUDE_DEPTH:
            assert by is not None
            raise by.error(f'open() "{path}" failed (24: Too many open files)')
        self._depth += 1
        yield from self._block(_Words(text, path), context, within=False)
        self._depth -= 1

    def _block(self, words: _Words, context: str, *, within: bool) -> Iterator[Directive]:
        while True:
            found, end = words.next()
            if end == "}":
                if not within:
                    raise words.error('unexpected "}"')
                return
            if not end:
                if within:
                    raise words.error('unexpected end of file, expecting "}"')
                return
            directive = Directive(found[0], tuple(found[1:]), words.file, words.line)
            if directive.name == "include" and end == ";":
                if len(directive.args) != 1:
                    raise directive.error('invalid number of arguments in "include" directive')
                for path in self._included(directive.args[0]):
                    yield from self._file(path, context, directive)
            elif not context:
                if end == "{":
                    raise directive.error('unexpected "{"')
                yield directive
            else:
                inner = self._check(directive, context, end == "{")
                if end == "{":
                    block = tuple(self._block(words, inner, within=True))
                    directive = directive._replace(block=block, last_line=words.line)
                yield directive

    def _included(self, pattern: str) -> list[str]:
        """The files that a pattern names, in alphabetical order."""
        path = posixpath.normpath(posixpath.join(self._prefix, pattern))
        if not any(char in path for char in "*?["):
            return [path]
        found = ["/"]
        for part in path.strip("/").split("/"):
            if any(char in part for char in "*?["):
                found = [
                    posixpath.join(place, name)
                    for place in found
                    if self._files.is_dir(place)
                    for name in self._files.listdir(place)
                    if fnmatch.fnmatchcase(name, part)
                    and (not name.startswith(".") or part.startswith("."))
                ]
            else:
                found = [posixpath.join(place, part) for place in found]
        return sorted(each for each in found if self._files.exists(each))
