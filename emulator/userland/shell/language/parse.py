"""The shell's grammar: parses text to a syntax tree.

It is the grammar of POSIX sh (XCU section 2.10), with what busybox's and Debian's shells add and
what is often pasted from bash: ``[[ … ]]``, ``((…))``, ``for ((…))``, ``function``, ``&>``,
``<<<``, ``<(…)``.  Arrays are not supported.

The parser is our own, because a general one such as tree-sitter's keeps quotes in its words and has
neither the shell's error messages nor continuation prompts.
"""

from __future__ import annotations

import re
from types import MappingProxyType
from typing import TYPE_CHECKING, NoReturn

from podwire.emulator.userland.shell.language.aliases import Substitutions
from podwire.emulator.userland.shell.language.tokens import (
    MAX_NESTING,
    IncompleteError,
    Lexer,
    ScriptSyntaxError,
    home_directory,
)
from podwire.emulator.userland.shell.language.tree import (
    AndOr,
    Calculation,
    Case,
    Condition,
    CountingFor,
    Declaration,
    For,
    Function,
    Group,
    HereDocument,
    If,
    Loop,
    Pipeline,
    Redirect,
    Redirected,
    Script,
    Simple,
    Text,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

    from podwire.emulator.userland.shell.language.tree import Node, Word

__all__ = ["MAX_NESTING", "parse", "parse_lines"]

_RESERVED = frozenset(("then", "do", "done", "fi", "else", "elif", "esac", "}"))
_KEYWORDS = _RESERVED | {"!", "[[", "case", "for", "function", "if", "until", "while", "{"}
_DECLARING = frozenset(("declare", "export", "local", "readonly", "typeset"))
_ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)(\+?)=", re.ASCII)
_NAME = re.compile(r"[A-Za-z_]\w*", re.ASCII)
_FUNCTION_NAME = re.compile(r"[\w.:+@-]+")
_INPUT = ("<", "<<", "<<-", "<<<", "<>", "<&")
_UNARY_TEST = re.compile(r"-[a-zA-Z]")
_BINARY_TESTS = frozenset(
    ("=", "==", "!=", "=~", "-eq", "-ne", "-lt", "-gt", "-le", "-ge", "-nt", "-ot", "-ef")
)


def parse(
    text: str, *, more: bool = False, aliases: Mapping[str, str] = MappingProxyType({})
) -> Script:
    """Return the syntax tree; raises UsageError with the shell's message for a syntax error.

    It is an IncompleteError if more lines could complete the text.  With ``more`` lines to come,
    this includes a backslash at the end and a here-document without its delimiter.
    """
    lexer = Lexer(text, _substitution, Substitutions(aliases), more=more)
    parser = _Parser(lexer)
    try:
        tree = parser.sequence((), may_be_empty=True)
        if not parser.at_end():
            parser.unexpected()
    except ScriptSyntaxError as error:
        error.line = lexer.line
        raise
    return tree


def parse_lines(
    text: str, aliases: Callable[[], Mapping[str, str]]
) -> Iterator[tuple[Script, bool]]:
    """Yield each complete command, and whether it is the last; raises UsageError like ``parse``.

    A command is parsed only on demand, with the aliases that its predecessors have defined.
    """
    lexer = Lexer(text, _substitution, Substitutions({}))
    parser = _Parser(lexer)
    try:
        while not lexer.is_exhausted():
            lexer.substitutions.begin_command(aliases())
            yield parser.line(), lexer.is_exhausted()
    except ScriptSyntaxError as error:
        error.line = lexer.line
        raise


def _substitution(lexer: Lexer) -> Script:
    """The commands up to the parenthesis that closes a command substitution."""
    parser = _Parser(lexer)
    tree = parser.sequence((")",), may_be_empty=True)
    parser.expect(")")
    return tree


class _Parser:
    def __init__(self, lexer: Lexer) -> None:
        self._lexer = lexer
        # The operator that ``_op`` took last.
        self._last = ""

    def at_end(self) -> bool:
        return self._lexer.peek().kind == "end"

    def _op(self, *texts: str) -> bool:
        """Take the next token if it is one of these operators."""
        token = self._lexer.peek()
        if token.kind == "op" and token.text in texts:
            self._last = self._lexer.take().text
            return True
        return False

    def _newlines(self) -> None:
        while self._op("\n"):
            pass

    def _alias(self) -> bool:
        """Substitute the next word once, if it is an alias."""
        return self._lexer.peek().text not in _KEYWORDS and self._lexer.substitute_alias()

    def _aliases(self) -> None:
        """Substitute the next word until it is not an alias."""
        while self._alias():
            pass

    def _to_command(self) -> None:
        """Skip empty lines, and substitute the aliases at the beginning of a command."""
        while self._op("\n") or self._alias():
            pass

    def _reserved(self, *texts: str) -> bool:
        """Take the next token if it is one of these reserved words."""
        token = self._lexer.peek()
        # The text of a quoted word has its quotes.
        if token.kind == "word" and token.text in texts:
            self._lexer.take()
            return True
        return False

    def expect(self, text: str) -> None:
        if not (self._op(text) if text in "()" else self._reserved(text)):
            self.unexpected(text)

    def unexpected(self, expected: str = "") -> NoReturn:
        token = self._lexer.peek()
        found = {"end": "end of file", "redirect": "redirection"}.get(token.kind, f'"{token.text}"')
        if token.text == "\n":
            found = "newline"
        message = f"syntax error: unexpected {found}"
        if expected:
            message += f' (expecting "{expected}")'
        raise IncompleteError(message, expected) if self.at_end() else ScriptSyntaxError(message)

    def line(self) -> Script:
        """Parse the statements up to the first newline that is not inside one of them."""
        self._lexer.nest()
        items: list[AndOr] = []
        self._to_command()
        while not (self.at_end() or self._op("\n")):
            items.append(self._and_or())
            if items[-1].background or self._op(";"):
                self._aliases()
            elif not self.at_end() and self._lexer.peek().text != "\n":
                self.unexpected()
        self._lexer.depth -= 1
        return Script(tuple(items))

    def sequence(self, ends: tuple[str, ...], *, may_be_empty: bool = False) -> Script:
        """Statements up to one of the reserved words or operators ``ends``, which stays."""
        self._lexer.nest()
        items: list[AndOr] = []
        while True:
            self._to_command()
            token = self._lexer.peek()
            if token.kind == "end" or (token.kind != "redirect" and token.text in ends):
                break
            items.append(self._and_or())
            if not self._op(";", "\n") and not items[-1].background:
                break
        if not items and not may_be_empty:
            self.unexpected(ends[0] if self.at_end() else "")
        self._lexer.depth -= 1
        return Script(tuple(items))

    def _and_or(self) -> AndOr:
        self._lexer.peek()
        start = self._lexer.start
        parts = [("", self._pipeline())]
        while True:
            if self._op("&&"):
                operator = "&&"
            elif self._op("||"):
                operator = "||"
            else:
                text = self._lexer.text[start : self._lexer.start].strip()
                return AndOr(tuple(parts), text if self._op("&") else "")
            self._to_command()
            parts.append((operator, self._pipeline()))

    def _pipeline(self) -> Pipeline:
        negated = False
        while self._reserved("!"):
            negated = not negated
            self._aliases()
        commands = [self._command()]
        while self._op("|", "|&"):
            if self._last == "|&":
                output = (Text("1", False),)
                commands[-1] = Redirected(commands[-1], (Redirect(2, ">&", output),))
            self._to_command()
            commands.append(self._command())
        return Pipeline(tuple(commands), negated)

    def _command(self) -> Node:
        command = self._compound()
        if command is None:
            return self._simple()
        if isinstance(command, Function):
            return command
        redirects: list[Redirect] = []
        while self._lexer.peek().kind == "redirect":
            redirects.append(self._redirect())
        return Redirected(command, tuple(redirects)) if redirects else command

    def _compound(self) -> Node | None:
        token = self._lexer.peek()
        if token.kind == "op" and token.text == "(":
            expression = self._lexer.arithmetic()
            if expression is not None:
                return Calculation(self._lexer.expression(expression))
            self._lexer.take()
            return Group(self._until(")"), subshell=True)
        if token.kind != "word":
            return None
        match token.text:
            case "while" | "until":
                self._lexer.take()
                condition = self._until("do")
                return Loop(token.text == "until", condition, self._until("done"))
            case "for":
                self._lexer.take()
                return self._for()
            case "if":
                self._lexer.take()
                return self._if()
            case "case":
                self._lexer.take()
                return self._case()
            case "{":
                self._lexer.take()
                return Group(self._until("}"), subshell=False)
            case "[[":
                self._lexer.take()
                test = self._condition()
                self.expect("]]")
                return test
            case "function":
                self._lexer.take()
                name = self._lexer.take().text
                if self._op("("):
                    self.expect(")")
                return self._function(name)
        return None

    def _until(self, end: str) -> Script:
        body = self.sequence((end,))
        self.expect(end)
        return body

    def _for(self) -> For | CountingFor:
        token = self._lexer.peek()
        if token.text == "(" and (header := self._lexer.arithmetic()) is not None:
            parts = header.split(";")
            if len(parts) != 3:
                raise ScriptSyntaxError("syntax error: bad for loop variable")
            start, condition, step = map(self._lexer.expression, parts)
            self._op(";")
            return CountingFor(start, condition, step, self._do())
        if token.kind != "word" or not _NAME.fullmatch(token.text):
            if self.at_end():
                self.unexpected()
            raise ScriptSyntaxError("syntax error: bad for loop variable")
        self._lexer.take()
        self._newlines()
        words: list[Word] | None = None
        if self._reserved("in"):
            words = []
            while self._lexer.peek().kind == "word":
                words.append(self._lexer.take().word)
            if not self._op(";", "\n"):
                self.unexpected("do" if self.at_end() else "")
        else:
            self._op(";")
        return For(token.text, None if words is None else tuple(words), self._do())

    def _do(self) -> Script:
        self._newlines()
        self.expect("do")
        return self._until("done")

    def _if(self) -> If:
        branches: list[tuple[Script, Script]] = []
        while True:
            condition = self._until("then")
            branches.append((condition, self.sequence(("fi", "elif", "else"))))
            if not self._reserved("elif"):
                break
        otherwise = self.sequence(("fi",)) if self._reserved("else") else None
        self.expect("fi")
        return If(tuple(branches), otherwise)

    def _case(self) -> Case:
        word = self._word()
        self._newlines()
        self.expect("in")
        branches: list[tuple[tuple[Word, ...], Script, str]] = []
        while True:
            self._newlines()
            if self._reserved("esac"):
                return Case(word, tuple(branches))
            self._op("(")
            patterns = [self._word("esac")]
            while self._op("|"):
                patterns.append(self._word())
            self.expect(")")
            body = self.sequence(("esac", ";;", ";&", ";;&"), may_be_empty=True)
            operator = self._lexer.peek().text
            branches.append((tuple(patterns), body, operator))
            if not self._op(";;", ";&", ";;&"):
                self.expect("esac")
                return Case(word, tuple(branches))

    def _word(self, expected: str = "") -> Word:
        if self._lexer.peek().kind != "word":
            self.unexpected(expected if self.at_end() else "")
        return self._lexer.take().word

    def _function(self, name: str) -> Function:
        self._newlines()
        if self._lexer.peek().kind != "word" and self._lexer.peek().text != "(":
            self.unexpected()
        return Function(name, self._command())

    def _simple(self) -> Node:
        assignments: list[tuple[str, Word, bool]] = []
        words: list[Word] = []
        redirects: list[Redirect] = []
        if self._lexer.peek().kind == "word" and self._lexer.peek().text in _RESERVED:
            self.unexpected()
        name, line = "", self._lexer.line
        while True:
            token = self._lexer.peek()
            if token.kind == "redirect":
                redirects.append(self._redirect())
                continue
            if token.kind != "word":
                break
            # ``time`` is a builtin here, but a reserved word in bash.
            is_name = not words or (name == "time" and len(words) == 1)
            if (is_name or self._lexer.substitutions.follows_blank) and self._alias():
                self._aliases()
                continue
            self._lexer.take()
            assignment = _ASSIGNMENT.match(token.text)
            if assignment and not words:
                value = _value(token.word, assignment.end())
                assignments.append((assignment[1], value, bool(assignment[2])))
                continue
            name, word = name or token.text, token.word
            if assignment and name in _DECLARING:
                word = Declaration((Text(assignment[0], True), *_value(word, assignment.end())))
            words.append(word)
            if len(words) == 1 and not assignments and not redirects and self._op("("):
                if not _FUNCTION_NAME.fullmatch(token.text):
                    raise ScriptSyntaxError("syntax error: bad function name")
                self.expect(")")
                return self._function(token.text)
        if not (assignments or words or redirects):
            self.unexpected()
        return Simple(tuple(assignments), tuple(words), tuple(redirects), line)

    def _redirect(self) -> Redirect:
        """Take a redirection."""
        operator = self._lexer.take()
        fd = operator.fd if operator.fd >= 0 else int(operator.text not in _INPUT)
        target = self._lexer.peek()
        if target.kind != "word":
            self.unexpected()
        if operator.text not in ("<<", "<<-"):
            self._lexer.take()
            return Redirect(fd, operator.text, target.word)
        document = HereDocument(
            "".join(part.text if isinstance(part, Text) else "$" for part in target.word),
            quoted=any(part.quoted for part in target.word),
            strip_tabs=operator.text == "<<-",
        )
        self._lexer.take()
        self._lexer.add_document(document)
        return Redirect(fd, "<<", document)

    def _condition(self) -> Condition:
        """The expression in ``[[ … ]]``."""
        self._lexer.nest()
        condition = self._conjunction()
        while self._op("||"):
            self._newlines()
            condition = Condition("||", (condition, self._conjunction()))
        self._lexer.depth -= 1
        return condition

    def _conjunction(self) -> Condition:
        condition = self._test()
        while self._op("&&"):
            self._newlines()
            condition = Condition("&&", (condition, self._test()))
        return condition

    def _test(self) -> Condition:
        self._newlines()
        if self._reserved("!"):
            return Condition("!", (self._test(),))
        if self._op("("):
            inner = self._condition()
            self.expect(")")
            return inner
        first = self._lexer.peek().text
        left = self._word("]]")
        token = self._lexer.peek()
        if _UNARY_TEST.fullmatch(first) and token.kind == "word" and token.text != "]]":
            return Condition(first, (self._word(),))
        if token.kind == "redirect" and token.text in ("<", ">"):
            self._lexer.take()
            return Condition(token.text, (left, self._word()))
        if token.kind != "word" or token.text not in _BINARY_TESTS:
            return Condition("", (left,))
        self._lexer.take()
        if token.text == "=~":
            return Condition(token.text, (left, self._lexer.regular_expression()))
        return Condition(token.text, (left, self._word()))


def _value(word: Word, length: int) -> Word:
    """The value of an assignment, whose name and ``=`` have this length."""
    first = word[0]
    assert isinstance(first, Text)
    rest = first.text[length:]
    if (rest == "~" and len(word) == 1) or rest.startswith("~/"):
        return (home_directory(), Text(rest[1:], False), *word[1:])
    return (Text(rest, False), *word[1:])
