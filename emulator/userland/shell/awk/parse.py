"""Parses awk programs; the grammar is that of POSIX."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.awk import tree
from podwire.emulator.userland.shell.escapes import unescape_printf

if TYPE_CHECKING:
    from podwire.emulator.userland.shell.awk.tree import Expression, Statement

# The limit of nested expressions and statements: parser and interpreter are recursive.
MAX_NESTING: Final = 30
_TOKEN = re.compile(
    r"""(?:[ \t\r]|\\\n|\#[^\n]*)*
    (?:(?P<number>0[xX][0-9a-fA-F]+|(?:\d+\.?\d*|\.\d+)(?:[eE][-+]?\d+)?)
    |(?P<string>"(?:[^"\\\n]|\\.)*")
    |(?P<word>[A-Za-z_]\w*\(?)
    |(?P<op>\*\*=|>>|&&|\|\||\+\+|--|\*\*|[-+*/%^!=<>]=|!~|[-+*/%^!<>|?:~$=(){}\[\],;\n])
    |(?P<end>$))""",
    re.VERBOSE | re.DOTALL | re.ASCII,
)
_REGEX = re.compile(r"/((?:[^/\\\n\[]|\\.|\[\^?\]?[^\]\n]*\])*)/")
KEYWORDS: Final = frozenset(
    ("BEGIN", "END", "function", "func", "if", "else", "while", "for", "do", "break", "continue",
     "next", "nextfile", "exit", "return", "delete", "in", "getline", "print", "printf")
)  # fmt: skip
BUILTINS: Final = frozenset(
    ("length", "substr", "index", "split", "sub", "gsub", "gensub", "match", "sprintf", "sin",
     "cos", "atan2", "exp", "log", "sqrt", "int", "rand", "srand", "tolower", "toupper", "system",
     "close", "fflush", "systime", "strftime", "and", "or", "xor", "lshift", "rshift", "compl")
)  # fmt: skip
_COMPARISONS: Final = ("<", "<=", "==", "!=", ">", ">=")
_ASSIGNMENTS: Final = ("=", "+=", "-=", "*=", "/=", "%=", "^=", "**=")


class _Token(NamedTuple):
    """``kind`` is number, string, word, call (a name with its parenthesis), op or end."""

    kind: str
    text: str
    at: int


def parse(text: str) -> tree.Program:
    """The tree of a program; raises UsageError for a syntax error."""
    return _Parser(text).program()


class _Parser:
    def __init__(self, text: str) -> None:
        self._text = text
        self._end = 0
        self._next = self._read()
        self._depth = 0
        # In the arguments of print, ``>`` is a redirection; in the head of for, ``in`` is not an
        # operator.
        self._no_greater = False
        self._no_in = False

    def _read(self) -> _Token:
        found = _TOKEN.match(self._text, self._end)
        if found is None:
            raise self._error(self._text[self._end :].split("\n")[0][:20])
        self._end = found.end()
        kind = str(found.lastgroup)
        text = found[kind]
        at = found.start(kind)
        if kind == "word" and text.endswith("("):
            if text[:-1] in KEYWORDS:
                self._end -= 1
                return _Token("word", text[:-1], at)
            return _Token("call", text[:-1], at)
        return _Token(kind, text, at)

    def _error(self, near: str) -> UsageError:
        line = self._text.count("\n", 0, self._end) + 1
        shown = near.replace("\n", "end of line") or "end of program"
        return UsageError(f"cmd. line:{line}: Unexpected token: {shown}")

    def _take(self) -> _Token:
        token = self._next
        self._next = self._read()
        return token

    def _is(self, *texts: str) -> bool:
        return self._next.kind in ("op", "word") and self._next.text in texts

    def _accept(self, *texts: str) -> str:
        """Take the next token if it is one of these; returns its text or an empty one."""
        return self._take().text if self._is(*texts) else ""

    def _expect(self, text: str) -> None:
        if not self._accept(text):
            raise self._error(self._next.text)

    def _newlines(self) -> None:
        while self._accept("\n"):
            pass

    def _nest(self) -> None:
        self._depth += 1
        if self._depth > MAX_NESTING:
            raise UsageError(f"expressions are nested more than {MAX_NESTING} levels deep")

    def program(self) -> tree.Program:
        begin: list[Statement] = []
        end: list[Statement] = []
        rules: list[tree.Rule] = []
        functions: dict[str, tree.Function] = {}
        while True:
            while self._accept("\n", ";"):
                pass
            if self._next.kind == "end":
                return tree.Program(tuple(begin), tuple(rules), tuple(end), functions)
            if self._accept("BEGIN"):
                begin.append(self._block())
            elif self._accept("END"):
                end.append(self._block())
            elif self._accept("function", "func"):
                name = self._take()
                if name.kind == "word":
                    self._expect("(")
                functions[name.text] = self._function()
            else:
                patterns: list[Expression] = []
                if not self._is("{"):
                    patterns.append(self._expression())
                    if self._accept(","):
                        self._newlines()
                        patterns.append(self._expression())
                action = self._block() if self._is("{") else None
                rules.append(tree.Rule(tuple(patterns), action))

    def _function(self) -> tree.Function:
        parameters: list[str] = []
        while not self._accept(")"):
            parameters.append(self._take().text)
            self._accept(",")
            self._newlines()
        self._newlines()
        return tree.Function(tuple(parameters), self._block())

    def _block(self) -> Statement:
        self._expect("{")
        statements: list[Statement] = []
        while True:
            while self._accept("\n", ";"):
                pass
            if self._accept("}"):
                return tree.Block(tuple(statements))
            statements.append(self._statement())

    def _body(self) -> Statement:
        """The statement that a condition or loop governs."""
        self._newlines()
        if self._accept(";"):
            return tree.Block(())
        return self._statement()

    def _statement(self) -> Statement:
        self._nest()
        statement = self._inner_statement()
        self._depth -= 1
        return statement

    def _inner_statement(self) -> Statement:
        if self._is("{"):
            return self._block()
        if self._accept("if"):
            self._expect("(")
            condition = self._expression()
            self._expect(")")
            body = self._body()
            before = self._end, self._next
            while self._accept("\n", ";"):
                pass
            if self._accept("else"):
                return tree.If(condition, body, self._body())
            self._end, self._next = before
            return tree.If(condition, body, None)
        if self._accept("while"):
            self._expect("(")
            condition = self._expression()
            self._expect(")")
            return tree.Loop(condition, self._body(), None, is_after=False)
        if self._accept("do"):
            body = self._body()
            while self._accept("\n", ";"):
                pass
            self._expect("while")
            self._expect("(")
            condition = self._expression()
            self._expect(")")
            return tree.Loop(condition, body, None, is_after=True)
        if self._accept("for"):
            return self._for()
        statement = self._simple_statement()
        if not self._accept(";", "\n") and not self._is("}") and self._next.kind != "end":
            raise self._error(self._next.text)
        return statement

    def _for(self) -> Statement:
        self._expect("(")
        start: Statement | None = None
        if not self._is(";"):
            self._no_in = True
            start = self._simple_statement()
            self._no_in = False
            if self._accept("in"):
                array = self._take().text
                self._expect(")")
                if not isinstance(start, tree.Evaluate):
                    raise self._error("in")
                return tree.Each(start.value, array, self._body())
        self._expect(";")
        self._newlines()
        condition = None if self._is(";") else self._expression()
        self._expect(";")
        self._newlines()
        step = None if self._is(")") else self._simple_statement()
        self._expect(")")
        loop = tree.Loop(condition, self._body(), step, is_after=False)
        return tree.Block((start, loop)) if start else loop

    def _simple_statement(self) -> Statement:
        if kind := self._accept("print", "printf"):
            return self._print(is_formatted=kind == "printf")
        if kind := self._accept("next", "nextfile", "break", "continue"):
            return tree.Jump(kind, None)
        if kind := self._accept("exit", "return"):
            is_alone = self._is(";", "\n", "}") or self._next.kind == "end"
            return tree.Jump(kind, None if is_alone else self._expression())
        if self._accept("delete"):
            name = self._take().text
            subscripts = self._subscripts() if self._accept("[") else ()
            return tree.Delete(name, subscripts)
        return tree.Evaluate(self._expression())

    def _print(self, *, is_formatted: bool) -> tree.Print:
        arguments: list[Expression] = []
        self._no_greater = True
        if not self._is(";", "\n", "}", ">", ">>", "|") and self._next.kind != "end":
            arguments.append(self._expression(may_group=True))
            while self._accept(","):
                self._newlines()
                arguments.append(self._expression())
        self._no_greater = False
        # ``print (a, b)`` has its arguments in parentheses.
        if len(arguments) == 1 and isinstance(arguments[0], tree.IsIn) and not arguments[0].name:
            arguments = list(arguments[0].subscripts)
        mode = self._accept(">", ">>", "|")
        target = self._concatenation() if mode else None
        return tree.Print(is_formatted, tuple(arguments), mode, target)

    def _subscripts(self) -> tuple[Expression, ...]:
        found = [self._expression()]
        while self._accept(","):
            self._newlines()
            found.append(self._expression())
        self._expect("]")
        return tuple(found)

    # Expressions, from the weakest operator to the strongest.

    def _expression(self, *, may_group: bool = False) -> Expression:
        self._nest()
        left = self._choice()
        if isinstance(left, tree.IsIn) and not left.name and not may_group:
            raise self._error(",")
        if self._is(*_ASSIGNMENTS) and isinstance(left, tree.Variable | tree.Field | tree.Element):
            operator = self._take().text
            self._newlines()
            left = tree.Assign(operator[:-1].replace("**", "^"), left, self._expression())
        self._depth -= 1
        return left

    def _choice(self) -> Expression:
        condition = self._or()
        if not self._accept("?"):
            return condition
        self._newlines()
        first = self._expression()
        self._newlines()
        self._expect(":")
        self._newlines()
        return tree.Choice(condition, first, self._expression())

    def _or(self) -> Expression:
        left = self._and()
        while self._accept("||"):
            self._newlines()
            left = tree.Binary("||", left, self._and())
        return left

    def _and(self) -> Expression:
        left = self._membership()
        while self._accept("&&"):
            self._newlines()
            left = tree.Binary("&&", left, self._membership())
        return left

    def _membership(self) -> Expression:
        left = self._match()
        while not self._no_in and self._accept("in"):
            name = self._take().text
            is_group = isinstance(left, tree.IsIn) and not left.name
            subscripts = left.subscripts if isinstance(left, tree.IsIn) and is_group else (left,)
            left = tree.IsIn(subscripts, name)
        return left

    def _match(self) -> Expression:
        left = self._comparison()
        while operator := self._accept("~", "!~"):
            left = tree.Binary(operator, left, self._comparison())
        return left

    def _comparison(self) -> Expression:
        left = self._concatenation()
        if self._is(*_COMPARISONS) and not (self._no_greater and self._is(">")):
            operator = self._take().text
            return tree.Binary(operator, left, self._concatenation())
        while self._is("|") and not self._no_greater:
            self._take()
            self._expect("getline")
            left = tree.GetLine("|", left, self._target())
        return left

    def _concatenation(self) -> Expression:
        left = self._sum()
        while self._begins_operand():
            left = tree.Binary(" ", left, self._sum())
        return left

    def _begins_operand(self) -> bool:
        token = self._next
        if token.kind in ("number", "string", "call"):
            return True
        if token.kind == "word":
            return token.text not in KEYWORDS
        return token.kind == "op" and token.text in ("$", "(", "-", "+", "++", "--")

    def _sum(self) -> Expression:
        left = self._product()
        while operator := self._accept("+", "-"):
            left = tree.Binary(operator, left, self._product())
        return left

    def _product(self) -> Expression:
        left = self._unary()
        while operator := self._accept("*", "/", "%"):
            left = tree.Binary(operator, left, self._unary())
        return left

    def _unary(self) -> Expression:
        if operator := self._accept("!", "-", "+"):
            self._nest()
            operand = self._unary()
            self._depth -= 1
            return tree.Unary(operator, operand)
        return self._power()

    def _power(self) -> Expression:
        left = self._step()
        if self._accept("^", "**"):
            self._nest()
            # It is right-associative, and its exponent can have a sign.
            left = tree.Binary("^", left, self._unary())
            self._depth -= 1
        return left

    def _step(self) -> Expression:
        if operator := self._accept("++", "--"):
            return tree.Step(self._primary(), 1 if operator == "++" else -1, is_before=True)
        operand = self._primary()
        is_variable = isinstance(operand, tree.Variable | tree.Field | tree.Element)
        if is_variable and (operator := self._accept("++", "--")):
            return tree.Step(operand, 1 if operator == "++" else -1, is_before=False)
        return operand

    def _target(self) -> Expression | None:
        """The variable after getline, if there is one."""
        is_word = self._next.kind == "word" and self._next.text not in KEYWORDS
        return self._primary() if is_word or self._is("$") else None

    def _primary(self) -> Expression:
        token = self._next
        if token.kind == "op" and token.text in ("/", "/="):
            found = _REGEX.match(self._text, token.at)
            if found is None:
                raise self._error("/")
            self._end = found.end()
            self._next = self._read()
            return tree.Regex(found[1].replace("\\/", "/"))
        self._take()
        match token.kind:
            case "number":
                is_hexadecimal = token.text[:2] in ("0x", "0X")
                return tree.Number(float(int(token.text, 16) if is_hexadecimal else token.text))
            case "string":
                return tree.String(_unescape(token.text[1:-1]))
            case "call":
                return tree.Call(token.text, self._arguments())
            case "word" if token.text == "getline":
                target = self._target()
                if self._accept("<"):
                    return tree.GetLine("<", self._primary(), target)
                return tree.GetLine("", None, target)
            case "word" if token.text in BUILTINS:
                # ``length`` needs no parentheses.
                return tree.Call(token.text, self._arguments() if self._accept("(") else ())
            case "word" if token.text not in KEYWORDS:
                if self._accept("["):
                    return tree.Element(token.text, self._subscripts())
                return tree.Variable(token.text)
        if token.text == "$":
            self._nest()
            index = self._step() if self._is("++", "--") else self._primary()
            self._depth -= 1
            return tree.Field(index)
        if token.text == "(":
            return self._group()
        raise self._error(token.text)

    def _group(self) -> Expression:
        before = self._no_greater, self._no_in
        self._no_greater = self._no_in = False
        found = [self._expression()]
        while self._accept(","):
            self._newlines()
            found.append(self._expression())
        self._expect(")")
        self._no_greater, self._no_in = before
        if len(found) > 1:
            # Without a name, it is a list: the subscripts before ``in``, or print's arguments.
            return tree.IsIn(tuple(found), "")
        inner = found[0]
        if isinstance(inner, tree.Variable | tree.Field | tree.Element):
            return inner
        return tree.Unary("(", inner)

    def _arguments(self) -> tuple[Expression, ...]:
        before = self._no_greater, self._no_in
        self._no_greater = self._no_in = False
        found: list[Expression] = []
        self._newlines()
        while not self._accept(")"):
            found.append(self._expression())
            self._newlines()
            if not self._is(")"):
                self._expect(",")
                self._newlines()
        self._no_greater, self._no_in = before
        return tuple(found)


def _unescape(text: str) -> str:
    """The text of a string; a backslash stays before characters without a meaning."""
    return unescape_printf(text.replace("\\/", "/").replace("\\\n", ""))
