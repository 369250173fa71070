"""``map``: a variable whose value depends on another one."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.nginx.core.template import pattern

if TYPE_CHECKING:
    import re
    from collections.abc import Mapping, Sequence

    from podwire.emulator.base.patterns import Compiler, Pattern
    from podwire.emulator.userland.nginx.core.syntax import Directive


def wildcard_of(name: str, known: Mapping[str, object]) -> str:
    """The longest wildcard (``*.example.com``, ``www.*``) that fits a host name, or ""."""
    labels = name.split(".")
    if f".{name}" in known:
        return f".{name}"
    for start in range(1, len(labels)):
        rest = ".".join(labels[start:])
        for text in (f"*.{rest}", f".{rest}"):
            if text in known:
                return text
    for end in range(len(labels) - 1, 0, -1):
        text = ".".join(labels[:end]) + ".*"
        if text in known:
            return text
    return ""


class Map(NamedTuple):
    """``source`` and the values are texts with variables; keys are in lower case."""

    source: str
    exact: Mapping[str, str]
    patterns: Sequence[tuple[Pattern, str]]
    default: str
    hostnames: bool

    @classmethod
    def parse(cls, directive: Directive, compiler: Compiler) -> Map:
        """The map of a ``map`` block."""
        exact: dict[str, str] = {}
        patterns: list[tuple[Pattern, str]] = []
        default, hostnames = "", False
        for each in directive.block or ():
            if each.name in ("hostnames", "volatile") and not each.args:
                hostnames |= each.name == "hostnames"
                continue
            if len(each.args) != 1:
                raise each.error("invalid number of the map parameters")
            key, value = each.name, each.args[0]
            if key == "default":
                default = value
            elif key.startswith("~"):
                text = key[1:].removeprefix("*")
                try:
                    found = pattern(compiler, text, ignore_case=key.startswith("~*"))
                except UsageError as error:
                    raise each.error(str(error)) from None
                patterns.append((found, value))
            elif (key := key.removeprefix("\\").lower()) in exact:
                raise each.error(f'conflicting parameter "{each.name}"')
            else:
                exact[key] = value
        return cls(directive.args[0], exact, patterns, default, hostnames)

    def find(self, value: str) -> tuple[str, re.Match[str] | None]:
        """The text for a value of the source, with the match of its expression."""
        key = value.lower()
        if key in self.exact:
            return self.exact[key], None
        if self.hostnames and (wildcard := wildcard_of(key, self.exact)):
            return self.exact[wildcard], None
        for regex, text in self.patterns:
            if match := regex.search(value):
                return text, match
        return self.default, None
