"""Tokenizes shell text into words and operators, on demand by the parser."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.escapes import unescape_printf
from podwire.emulator.userland.shell.language.aliases import MAX_SUBSTITUTIONS
from podwire.emulator.userland.shell.language.tree import (
    Arithmetic,
    HereDocument,
    Parameter,
    ProcessSubstitution,
    Substitution,
    Text,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.userland.shell.language.aliases import Substitutions
    from podwire.emulator.userland.shell.language.tree import Part, Script, Word

# The limit of nested commands and expansions: parser and interpreter are recursive.
MAX_NESTING = 20
# The characters that separate words; other white space is part of a word.
BLANKS = " \t\n"
_SPACE = re.compile(r"(?:[ \t]|\\\n)*(?:#[^\n]*)?")
_NO_COMMAND = re.compile(r"(?:[ \t\n]|#[^\n]*+)*+")
# Of those that begin alike, the longest comes first.
_OPERATOR = re.compile(r"&&|\|\||\|&|;;&|;;|;&|[|;&()\n]")
_REDIRECTION = re.compile(r"(\d?)(<<<|<<-|<<|<>|<&|>&|>>|>\||<|>)|()(&>>|&>)")
# Text without a character that has a meaning: in a word, in a here-document, in double quotes,
# in the braces of a parameter.
_PLAIN_WORD = re.compile(r"""[^ \t\n|&;<>()'"\\$`]+""")
_PLAIN = {"": re.compile(r"[^\\$`]+"), '"': re.compile(r'[^\\$`"]+')}
_PLAIN_ARGUMENT = re.compile(r"""[^\\$`"'}/:]+""")
_BACKQUOTED = re.compile(r"((?:[^`\\]|\\.)*+)`", re.DOTALL)
_HOME = re.compile(r"~(?=[/ \t\n|&;<>():]|$)")
_ANSI_QUOTED = re.compile(r"\$'((?:[^'\\]|\\.)*+)'", re.DOTALL)
_NAME = re.compile(r"[A-Za-z_]\w*", re.ASCII)
# Two words side by side, which no expression has.
_COMMAND = re.compile(r"""[A-Za-z_]\w*[ \t]+[A-Za-z_"'$./-]*[A-Za-z_"'$./]""")
_SPECIAL: Final = "?#@*$!-0123456789"
_IN_BRACES = re.compile(r"[A-Za-z_]\w*|\d+|[@*#?$!-]", re.ASCII)
_LENGTH = re.compile(r"#([A-Za-z_]\w*|\d+|[@*#?$!-])\}", re.ASCII)
_PARAMETER_OPERATOR = re.compile(r":[-=?+]|[-=?+]|##?|%%?|/[/#%]?|\^\^?|,,?|:")


class ScriptSyntaxError(UsageError):
    """The shell's message about a script that it cannot run; ``line`` is where it stopped."""

    line = 1


class IncompleteError(ScriptSyntaxError):
    """The text ends within a command, and more lines may complete it.

    Only a line that contains ``until`` can do so.
    """

    def __init__(self, message: str, until: str = "") -> None:
        super().__init__(message)
        self.until = until


class Token(NamedTuple):
    """``kind`` is word, op, redirect (then ``fd`` is its descriptor, -1 if none) or end."""

    kind: str
    text: str
    word: Word = ()
    fd: int = -1


_END: Final = Token("end", "end of file")


class Lexer:
    """Splits text from ``at`` on; with ``more``, further lines can follow (see ``parse``).

    Syntax errors are a UsageError with the shell's message.  ``parse_commands`` parses the inside
    of a command substitution, up to its parenthesis.
    """

    def __init__(
        self,
        text: str,
        parse_commands: Callable[[Lexer], Script],
        substitutions: Substitutions,
        *,
        at: int = 0,
        more: bool = False,
        depth: int = 0,
    ) -> None:
        self.text = text
        self.at = at
        self.more = more
        self.depth = depth
        self._parse_commands = parse_commands
        self.substitutions = substitutions
        # The index at which the token begins that was read last.
        self.start = at
        self._next: Token | None = None
        self._documents: list[HereDocument] = []
        # The line of the place up to which lines are counted.
        self._line, self._counted = 1, 0

    @property
    def line(self) -> int:
        """The line of the token that was read last."""
        self._line += self.text.count("\n", self._counted, self.start)
        self._counted = max(self._counted, self.start)
        return self._line

    def nest(self) -> None:
        """Enter a nested command or expansion; the caller decrements ``depth`` after it."""
        self.depth += 1
        if self.depth > MAX_NESTING:
            raise ScriptSyntaxError(f"syntax error: more than {MAX_NESTING} nested commands")

    def peek(self) -> Token:
        """The next token, which stays."""
        if self._next is None:
            self._next = self._read()
        return self._next

    def take(self) -> Token:
        """The next token."""
        token = self.peek()
        self._next = None
        return token

    def is_exhausted(self) -> bool:
        """Return True if only blanks and comments remain."""
        if self._next is not None:
            return self._next.kind == "end"
        return _NO_COMMAND.fullmatch(self.text, self.at) is not None

    def substitute_alias(self) -> bool:
        """Replace the next token with its alias's value; returns False if it has none."""
        token = self.peek()
        value = self.substitutions.value_of(token.text) if token.kind == "word" else None
        if value is None:
            return False
        if self.substitutions.is_exhausted():
            raise ScriptSyntaxError(f"more than {MAX_SUBSTITUTIONS} aliases in one command")
        rest = self.text[self.at :]
        if rest[:1] not in BLANKS:
            value += " "  # the value's last token ends with it
        self.substitutions.enter(token.text, self.start, len(value))
        self.text = self.text[: self.start] + value + rest
        self.at, self._next = self.start, None
        return True

    def add_document(self, document: HereDocument) -> None:
        """Read a here-document's text when this line has ended."""
        self._documents.append(document)

    def arithmetic(self) -> str | None:
        """The text in ``((…))``, if this comes next after an opening parenthesis was peeked."""
        if self._next is None or self._next.text != "(" or self.text[self.at : self.at + 1] != "(":
            return None
        try:
            end = _matching(self.text, self.at)
        except IncompleteError:
            return None
        if self.text[end + 1 : end + 2] != ")":
            return None
        found = self.text[self.at + 1 : end]
        if _COMMAND.search(found):
            return None  # a subshell in a subshell
        self.at = end + 2
        self._next = None
        return found

    def expression(self, text: str) -> Word:
        """The parts of an arithmetic expression, in which parameters are expanded first."""
        return self._inner(text.replace('"', ""))._until_end()

    def regular_expression(self) -> Word:
        """The word after ``=~``, in which parentheses and ``|`` are normal text."""
        assert self._next is None
        space = _SPACE.match(self.text, self.at)
        self.at = space.end() if space else self.at
        parts: list[Part] = []
        while self.at < len(self.text) and self.text[self.at] not in BLANKS:
            if self.text[self.at] in "()|<>&;":
                parts.append(Text(self.text[self.at], False))
                self.at += 1
            else:
                parts += self._word()
        return tuple(parts)

    def _inner(self, text: str) -> Lexer:
        self.nest()
        self.depth -= 1
        return Lexer(text, self._parse_commands, self.substitutions.nested(), depth=self.depth + 1)

    def _read(self) -> Token:
        space = _SPACE.match(self.text, self.at)
        self.at = self.start = space.end() if space else self.at
        self.substitutions.advance(self.start)
        if self.at >= len(self.text):
            if self._documents and self.more:
                end = self._documents[0].end
                raise IncompleteError("syntax error: unexpected end of file", end)
            return _END
        if self.text.startswith(">(", self.at):
            raise ScriptSyntaxError("syntax error: >(…) is not emulated; use a pipe or a file")
        if self.text.startswith("<(", self.at):
            word: Word = (ProcessSubstitution(self._commands_in_parentheses()),)
            return Token("word", self.text[self.start : self.at], word)
        if found := _REDIRECTION.match(self.text, self.at):
            self.at = found.end()
            return Token("redirect", found[2] or found[4], (), int(found[1] or -1))
        if found := _OPERATOR.match(self.text, self.at):
            self.at = found.end()
            if found[0] == "\n":
                for document in self._documents:
                    self._read_document(document)
                self._documents.clear()
            return Token("op", found[0])
        start = self.at
        word = self._word()
        return Token("word", self.text[start : self.at], word)

    def _read_document(self, document: HereDocument) -> None:
        text = self.text
        lines: list[str] = []
        while self.at < len(text):
            newline = text.find("\n", self.at)
            line = text[self.at :] if newline < 0 else text[self.at : newline]
            self.at = min(self.at + len(line) + 1, len(text))
            if document.strip_tabs:
                line = line.lstrip("\t")
            if line == document.end:
                break
            lines.append(line + "\n")
        else:
            # As in real shells, the end of the script also ends the here-document.
            if self.more:
                raise IncompleteError("syntax error: unexpected end of file", document.end)
        body = "".join(lines)
        if document.quoted:
            document.body = (Text(body, True),)
        else:
            document.body = self._inner(body)._until_end()

    def _until_end(self) -> Word:
        """The parts of a text that has expansions, but in which quotes are normal text."""
        parts: list[Part] = []
        self._expand(parts, end="")
        return tuple(parts)

    def _word(self) -> Word:
        text = self.text
        parts: list[Part] = []
        if home := _HOME.match(text, self.at):
            parts.append(home_directory())
            self.at = home.end()
        while self.at < len(text):
            plain = _PLAIN_WORD.match(text, self.at)
            if plain is not None:
                parts.append(Text(plain[0], False))
                self.at = plain.end()
                continue
            char = text[self.at]
            if char in " \t\n|&;<>()":
                break
            if char == "'":
                self._single_quoted(parts)
            elif char == '"':
                self._double_quoted(parts)
            elif char == "\\":
                if self.more and self.at + 1 == len(text):
                    raise IncompleteError("syntax error: unexpected end of file")
                self._escaped(parts)
            else:
                self._dollar(parts, quoted=False)
        return tuple(parts)

    def _escaped(self, parts: list[Part]) -> None:
        """A backslash: at the end of a line it joins the next, at the end of the text it stays."""
        following = self.text[self.at + 1 : self.at + 2] or "\\"
        if following != "\n":
            parts.append(Text(following, True))
        self.at += 2

    def _single_quoted(self, parts: list[Part]) -> None:
        end = self.text.find("'", self.at + 1)
        if end < 0:
            raise IncompleteError("syntax error: unterminated quoted string", "'")
        parts.append(Text(self.text[self.at + 1 : end], True))
        self.at = end + 1

    def _double_quoted(self, parts: list[Part]) -> None:
        self.at += 1
        before = len(parts)
        self._expand(parts, end='"')
        if self.at >= len(self.text):
            raise IncompleteError("syntax error: unterminated quoted string", '"')
        if len(parts) == before:
            parts.append(Text("", True))
        self.at += 1

    def _expand(self, parts: list[Part], *, end: str) -> None:
        """Add the parts up to ``end`` ("": the end of the text) to ``parts``."""
        text = self.text
        plain: list[str] = []
        while self.at < len(text) and text[self.at] != end:
            run = _PLAIN[end].match(text, self.at)
            if run is not None:
                plain.append(run[0])
                self.at = run.end()
                continue
            char = text[self.at]
            following = text[self.at + 1 : self.at + 2]
            if char == "\\" and following and following in f"\\$`\n{end}":
                plain.append(following.removeprefix("\n"))
                self.at += 2
            elif char in "$`":
                if plain:
                    parts.append(Text("".join(plain), True))
                    plain = []
                self._dollar(parts, quoted=True)
            else:
                plain.append(char)
                self.at += 1
        if plain:
            parts.append(Text("".join(plain), True))

    def _dollar(self, parts: list[Part], *, quoted: bool) -> None:
        """Add the expansion that begins here."""
        text, at = self.text, self.at
        if text[at] == "`":
            found = _BACKQUOTED.match(text, at + 1)
            if found is None:
                raise IncompleteError("syntax error: unterminated command substitution", "`")
            inner = self._inner(re.sub(r"\\([`$\\])", r"\1", found[1]) + "\n)")
            parts.append(Substitution(self._parse_commands(inner), quoted))
            self.at = found.end()
            return
        following = text[at + 1 : at + 2]
        if following == "(":
            self._parenthesis(parts, quoted=quoted)
        elif following == "{":
            self.at += 2
            self.nest()
            parts.append(self._braces(quoted=quoted))
            self.depth -= 1
        elif following and following in _SPECIAL:
            parts.append(Parameter(following, "", (), None, quoted))
            self.at += 2
        elif name := _NAME.match(text, at + 1):
            parts.append(Parameter(name[0], "", (), None, quoted))
            self.at = name.end()
        elif not quoted and (ansi := _ANSI_QUOTED.match(text, at)):
            parts.append(Text(unescape_printf(ansi[1]), True))
            self.at = ansi.end()
        else:
            parts.append(Text("$", quoted))
            self.at += 1

    def _parenthesis(self, parts: list[Part], *, quoted: bool) -> None:
        text, at = self.text, self.at
        if text.startswith("((", at + 1):
            end = _matching(text, at + 2)
            if text[end + 1 : end + 2] == ")":
                parts.append(Arithmetic(self.expression(text[at + 3 : end]), quoted))
                self.at = end + 2
                return
        parts.append(Substitution(self._commands_in_parentheses(), quoted))

    def _commands_in_parentheses(self) -> Script:
        """Parse the ``$(…)`` or ``<(…)`` that begins here."""
        inner = self._inner(self.text)
        inner.at = self.at + 2
        script = self._parse_commands(inner)
        # Aliases have changed only the inner lexer's copy of the text.
        end = inner.at - inner.substitutions.growth
        if end <= self.at + 2 or self.text[end - 1] != ")":
            raise ScriptSyntaxError('syntax error: unexpected ")" in an alias')
        self.at = end
        return script

    def _braces(self, *, quoted: bool) -> Parameter:
        """The rest of ``${…}``."""
        text = self.text
        if length := _LENGTH.match(text, self.at):
            self.at = length.end()
            return Parameter(length[1], "length", (), None, quoted)
        indirect = text[self.at : self.at + 1] == "!" and _NAME.match(text, self.at + 1)
        found = indirect or _IN_BRACES.match(text, self.at)
        if not found:
            if "}" not in text[self.at :]:
                raise IncompleteError("syntax error: missing '}'", "}")
            raise ScriptSyntaxError("syntax error: bad substitution")
        self.at = found.end()
        if text[self.at : self.at + 1] == "}":
            self.at += 1
            return Parameter(found[0], "name" if indirect else "", (), None, quoted)
        operator = _PARAMETER_OPERATOR.match(text, self.at)
        if operator is None:
            if self.at >= len(text):
                raise IncompleteError("syntax error: missing '}'", "}")
            raise ScriptSyntaxError("syntax error: bad substitution")
        self.at = operator.end()
        kind = operator[0]
        has_quotes = not quoted or kind[0] in "#%/"
        second: Word | None = None
        if kind[0] == "/" or kind == ":":
            argument = self._argument(kind[0] + "}", has_quotes=has_quotes)
            if text[self.at - 1] != "}":
                second = self._argument("}", has_quotes=has_quotes)
        else:
            argument = self._argument("}", has_quotes=has_quotes)
        return Parameter(found[0], kind, argument, second, quoted)

    def _argument(self, ends: str, *, has_quotes: bool) -> Word:
        """The word up to one of the characters ``ends``, which is taken too."""
        text = self.text
        parts: list[Part] = []
        if has_quotes and text.startswith(("~/", "~}"), self.at):
            parts.append(home_directory())
            self.at += 1
        while self.at < len(text):
            char = text[self.at]
            if char in ends:
                self.at += 1
                return tuple(parts)
            if plain := _PLAIN_ARGUMENT.match(text, self.at):
                parts.append(Text(plain[0], not has_quotes))
                self.at = plain.end()
            elif char in "$`":
                self._dollar(parts, quoted=not has_quotes)
            elif char == '"' and has_quotes:
                self._double_quoted(parts)
            elif char == "'" and has_quotes:
                self._single_quoted(parts)
            elif char == "\\" and (has_quotes or text[self.at + 1 : self.at + 2] in '$`"\\}'):
                self._escaped(parts)
            else:
                # Quotes within double quotes: the inner double quotes have no meaning.
                parts.append(Text("" if char == '"' else char, not has_quotes))
                self.at += 1
        raise IncompleteError("syntax error: missing '}'", "}")


def home_directory() -> Parameter:
    """What ``~`` means."""
    return Parameter("HOME", "-", (Text("~", True),), None, True)


def _matching(text: str, at: int) -> int:
    """The index of the parenthesis that closes the one at ``at``; skips quoted text."""
    depth = 0
    quote = ""
    for index in range(at, len(text)):
        char = text[index]
        if quote:
            quote = "" if char == quote else quote
        elif char in "'\"":
            quote = char
        elif char == "(":
            depth += 1
        elif char == ")":
            depth -= 1
            if not depth:
                return index
    raise IncompleteError("syntax error: unterminated command substitution", ")")
