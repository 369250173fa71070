"""The lexer, parser and syntax tree of expressions."""

from __future__ import annotations

import re
from typing import Any, Final, NamedTuple

# Nested parentheses and lists (cel-go's limit is 250).  Each takes Python a dozen calls.
MAX_DEPTH: Final = 40
RESERVED: Final = frozenset(
    (
        *("as", "break", "const", "continue", "else", "for", "function", "if", "import", "let"),
        *("loop", "namespace", "package", "return", "var", "void", "while"),
    )
)
_TOKEN: Final = re.compile(
    r"""(?P<blank>(?:\s|//[^\n]*)+)
    |(?P<float>\d+\.\d+(?:[eE][+-]?\d+)?|\d+[eE][+-]?\d+|\.\d+(?:[eE][+-]?\d+)?)
    |(?P<int>(?:0[xX][0-9a-fA-F]+|\d+)[uU]?)
    |(?P<text>(?:[rR][bB]?|[bB][rR]?)?(?:
        \"\"\"(?:[^\\]|\\.)*?\"\"\"|'''(?:[^\\]|\\.)*?'''
        |\"(?:[^\"\\\n]|\\.)*\"|'(?:[^'\\\n]|\\.)*'))
    |(?P<name>[A-Za-z_]\w*)
    |(?P<sign>==|!=|<=|>=|&&|\|\||[-+*/%!<>?:.,()\[\]{}])""",
    re.X | re.S | re.A,
)
_RAW: Final = re.compile(
    r"""(?:[rR][bB]?|[bB][rR])(?:\"\"\".*?\"\"\"|'''.*?'''|\"[^\"\n]*\"|'[^'\n]*')""",
    re.S,
)
_ESCAPE: Final = re.compile(
    r"\\(?:x([0-9a-fA-F]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|([0-3][0-7]{2})|(.))", re.S
)
_SIMPLE: Final = {
    "a": "\a", "b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t", "v": "\v",
    "\\": "\\", "'": "'", '"': '"', "`": "`", "?": "?",
}  # fmt: skip
_LEVELS: Final = (
    ("||",), ("&&",), ("==", "!=", "<", "<=", ">", ">=", "in"), ("+", "-"), ("*", "/", "%"),
)  # fmt: skip
INVALID_MATCHES_ARGUMENT: Final = "invalid matches argument"


class ExpressionError(Exception):
    """An expression that cannot be compiled; ``problems`` are (offset, text)."""

    def __init__(self, source: str, problems: list[tuple[int, str]]) -> None:
        super().__init__("\n".join(_shown(source, *problem) for problem in problems))
        self.problems = problems


class PatternError(ExpressionError):
    """An invalid constant regular expression, which cel-go finds only after the type check."""

    def __init__(self, source: str, at: int, text: str) -> None:
        super().__init__(source, [(at, text)])
        self.args = (text,)


def _shown(source: str, at: int, text: str) -> str:
    """A problem with its line and a mark below, as cel-go prints it."""
    before = source[:at]
    line, column = before.count("\n"), at - (before.rfind("\n") + 1)
    lines = source.split("\n")
    shown = lines[line] if line < len(lines) else ""
    return f"ERROR: <input>:{line + 1}:{column + 1}: {text}\n | {shown}\n | {'.' * column}^"


class Node(NamedTuple):
    """A part of an expression, which begins at ``at``.

    ``kind`` is literal, name, select (``value`` is the field), call (``value`` is the function),
    member (the same, with the target as first argument), list, map (keys and values alternate),
    struct (``value`` is its type's name, the arguments are of the kinds field and ``?field``) or
    one of the optional forms ``?select``, ``?index`` and ``?entry`` (a value in a list or map).
    """

    kind: str
    at: int
    value: Any = None
    args: tuple[Node, ...] = ()


class _Token(NamedTuple):
    kind: str
    text: str
    at: int


def _tokens(source: str) -> list[_Token]:
    out: list[_Token] = []
    at = 0
    while at < len(source):
        raw = _RAW.match(source, at)
        match = raw or _TOKEN.match(source, at)
        if match is None:
            text = f"Syntax error: token recognition error at: '{source[at]}'"
            raise ExpressionError(source, [(at, text)])
        kind = "text" if raw is not None else str(match.lastgroup)
        if kind != "blank":
            out.append(_Token(kind, match[0], at))
        at = match.end()
    out.append(_Token("end", "<EOF>", at))
    return out


def _unquoted(text: str) -> str | bytes:
    body = text.lstrip("rRbB")
    prefix = text[: len(text) - len(body)].lower()
    quotes = 3 if body[:3] in ('"""', "'''") and len(body) > 5 else 1
    body = body[quotes:-quotes]
    is_bytes = "b" in prefix
    if "r" in prefix:
        return body.encode() if is_bytes else body
    parts: list[bytes] = []
    at = 0
    for match in _ESCAPE.finditer(body):
        parts.append(body[at : match.start()].encode())
        at = match.end()
        code = next((int(match[i], 16) for i in (1, 2, 3) if match[i]), None)
        code = int(match[4], 8) if match[4] else code
        if code is None:
            if match[5] not in _SIMPLE:
                raise ValueError(match[0])
            parts.append(_SIMPLE[match[5]].encode())
        elif is_bytes and not (match[2] or match[3]):
            parts.append(bytes((code,)))
        else:
            parts.append(chr(code).encode())
    joined = b"".join([*parts, body[at:].encode()])
    return joined if is_bytes else joined.decode()


def _balanced(parts: list[Node], signs: list[_Token]) -> Node:
    """Join the operands of ``||`` or ``&&`` in a balanced tree, which limits the recursion."""
    if not signs:
        return parts[0]
    middle = len(signs) // 2
    sides = (
        _balanced(parts[: middle + 1], signs[:middle]),
        _balanced(parts[middle + 1 :], signs[middle + 1 :]),
    )
    return Node("call", signs[middle].at, f"_{signs[middle].text}_", sides)


class _Parser:
    def __init__(self, source: str) -> None:
        self._source = source
        self._tokens = _tokens(source)
        self._next = 0
        self._depth = 0

    @property
    def _token(self) -> _Token:
        return self._tokens[self._next]

    def _take(self) -> _Token:
        token = self._token
        self._next += 1
        return token

    def _has(self, text: str) -> bool:
        token = self._token
        if token.text != text or token.kind == "text":
            return False
        self._next += 1
        return True

    def _want(self, text: str) -> None:
        if not self._has(text):
            self._fail(f"expecting '{text}'")

    def _fail(self, wanted: str = "") -> None:
        token = self._token
        text = f"Syntax error: mismatched input '{token.text}'"
        raise ExpressionError(self._source, [(token.at, f"{text} {wanted}".strip())])

    def parse(self) -> Node:
        node = self.expression()
        if self._token.kind != "end":
            self._fail("expecting <EOF>")
        return node

    def expression(self) -> Node:
        self._depth += 1
        if self._depth > MAX_DEPTH:
            text = f"expression recursion limit exceeded: {MAX_DEPTH}"
            raise ExpressionError(self._source, [(self._token.at, text)])
        node = self._binary(0)
        if self._token.text == "?" and self._token.kind == "sign":
            at = self._take().at
            then = self._binary(0)
            self._want(":")
            node = Node("call", at, "_?_:_", (node, then, self.expression()))
        self._depth -= 1
        return node

    def _binary(self, level: int) -> Node:
        if level == len(_LEVELS):
            return self._unary()
        node = self._binary(level + 1)
        parts, signs = [node], []
        while self._token.text in _LEVELS[level] and self._token.kind in ("sign", "name"):
            signs.append(self._take())
            parts.append(self._binary(level + 1))
            if level > 1:
                sign = signs[-1]
                node = Node("call", sign.at, f"_{sign.text}_", (node, parts[-1]))
        return node if level > 1 else _balanced(parts, signs)

    def _unary(self) -> Node:
        signs: list[_Token] = []
        while self._token.kind == "sign" and self._token.text in ("!", "-"):
            signs.append(self._take())
            if len(signs) > MAX_DEPTH:
                self._fail()
        if signs and signs[-1].text == "-" and self._token.kind in ("int", "float"):
            # The smallest integer has no positive counterpart.
            minus = signs.pop()
            node = self._members(self._number(self._take(), minus.at, -1))
        else:
            node = self._members(self._primary())
        for sign in reversed(signs):
            node = Node("call", sign.at, f"{sign.text}_", (node,))
        return node

    def _number(self, token: _Token, at: int, sign: int = 1) -> Node:
        from podwire.emulator.kube.apimachinery.cel.values import Uint, is_int64, is_uint64

        if token.kind == "float":
            return Node("literal", at, sign * float(token.text))
        digits = token.text.rstrip("uU")
        value = sign * int(digits, 16 if digits[:2].lower() == "0x" else 10)
        is_uint = digits != token.text
        if not (is_uint64 if is_uint else is_int64)(value):
            kind = "uint" if is_uint else "int"
            raise ExpressionError(self._source, [(at, f"invalid {kind} literal")])
        return Node("literal", at, Uint(value) if is_uint else value)

    def _members(self, node: Node) -> Node:
        while True:
            token = self._token
            if token.kind != "sign" or token.text not in (".", "[", "{"):
                return node
            if token.text == "{":
                if not (name := dotted(node)):
                    return node
                self._take()
                node = Node("struct", token.at, name, self._fields())
                continue
            self._take()
            optional = self._has("?")
            if token.text == "[":
                index = self.expression()
                self._want("]")
                if optional:
                    node = Node("?index", token.at, None, (node, index))
                else:
                    node = Node("call", token.at, "_[_]", (node, index))
                continue
            field = self._field()
            if optional:
                node = Node("?select", token.at, field.text, (node,))
            elif self._has("("):
                at = field.at + len(field.text)
                node = Node("member", at, field.text, (node, *self._list(")")))
            else:
                node = Node("select", token.at, field.text, (node,))

    def _field(self) -> _Token:
        token = self._take()
        if token.kind != "name":
            self._next -= 1
            self._fail("expecting IDENTIFIER")
        return token

    def _list(self, end: str) -> tuple[Node, ...]:
        found: list[Node] = []
        while not self._has(end):
            if found:
                self._want(",")
                if self._has(end):
                    break
            optional = end == "]" and self._has("?")
            node = self.expression()
            found.append(Node("?entry", node.at, None, (node,)) if optional else node)
        return tuple(found)

    def _primary(self) -> Node:
        token = self._take()
        if token.kind in ("int", "float"):
            return self._number(token, token.at)
        if token.kind == "text":
            try:
                return Node("literal", token.at, _unquoted(token.text))
            except ValueError, OverflowError:
                text = f"invalid string literal: {token.text}"
                raise ExpressionError(self._source, [(token.at, text)]) from None
        if token.kind == "name":
            if token.text in ("true", "false", "null"):
                value = {"true": True, "false": False}.get(token.text)
                return Node("literal", token.at, value)
            if token.text in RESERVED:
                text = f"reserved identifier: {token.text}"
                raise ExpressionError(self._source, [(token.at, text)])
            if self._has("("):
                return Node("call", token.at + len(token.text), token.text, self._list(")"))
            return Node("name", token.at, token.text)
        if token.text == "(":
            node = self.expression()
            self._want(")")
            return node
        if token.text == "[":
            return Node("list", token.at, None, self._list("]"))
        if token.text == "{":
            return Node("map", token.at, None, self._entries())
        self._next -= 1
        self._fail()
        raise AssertionError("unreachable")

    def _fields(self) -> tuple[Node, ...]:
        found: list[Node] = []
        while not self._has("}"):
            if found:
                self._want(",")
                if self._has("}"):
                    break
            kind = "?field" if self._has("?") else "field"
            name, at = self._field().text, self._token.at
            self._want(":")
            found.append(Node(kind, at, name, (self.expression(),)))
        return tuple(found)

    def _entries(self) -> tuple[Node, ...]:
        found: list[Node] = []
        while not self._has("}"):
            if found:
                self._want(",")
                if self._has("}"):
                    break
            optional = self._has("?")
            key = self.expression()
            self._want(":")
            value = self.expression()
            found += [key, Node("?entry", value.at, None, (value,)) if optional else value]
        return tuple(found)


def dotted(node: Node) -> str:
    """``a.b.c`` of a name and its fields, "" of anything else."""
    if node.kind == "name":
        return str(node.value)
    if node.kind == "select" and (holder := dotted(node.args[0])):
        return f"{holder}.{node.value}"
    return ""


def parse(source: str) -> Node:
    """The tree of an expression; ExpressionError for a wrong one."""
    return _Parser(source).parse()
