"""The rewrite module: ``set``, ``if``, ``rewrite``, ``return`` and ``break``, in their order."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.userland.nginx.core.syntax import condition_words
from podwire.emulator.userland.nginx.core.template import pattern, template
from podwire.emulator.userland.nginx.core.uri import escaped_word

if TYPE_CHECKING:
    from podwire.emulator.userland.nginx.core.response import Outcome
    from podwire.emulator.userland.nginx.core.scope import Scope
    from podwire.emulator.userland.nginx.core.syntax import Directive
    from podwire.emulator.userland.nginx.core.visit import Visit

ABSOLUTE: Final = ("http://", "https://", "$scheme")


class Rewriter:
    """Runs the directives of one server or location for one request.

    Afterwards, ``scope`` is the block whose settings are in force (that of the last ``if`` that
    was true), ``moved`` indicates whether a location must be searched for the new path.
    """

    def __init__(self, visit: Visit, scope: Scope) -> None:
        self._visit = visit
        self._stopped = False
        self.scope = scope
        self.moved = False

    def run(self, scope: Scope) -> Outcome | None:
        """The outcome if the request ends here."""
        for directive, inner in scope.steps:
            if inner is not None and self._holds(directive):
                self.scope = inner
                found = self.run(inner)
            else:
                found = self._step(directive)
            if found is not None or self._stopped:
                return found
        return None

    def _step(self, directive: Directive) -> Outcome | None:
        args = directive.args
        match directive.name:
            case "break":
                self._stopped = True
                self.moved = False
            case "set":
                self._visit.set_variable(args[0][1:], self._visit.fill(args[1]))
            case "return":
                if len(args) == 1 and args[0].startswith(ABSOLUTE):
                    return self._visit.returned(302, args[0])
                return self._visit.returned(int(args[0]), args[1] if len(args) > 1 else None)
            case "rewrite":
                return self._rewrite(*args)
        return None

    def _rewrite(self, text: str, replacement: str, flag: str = "") -> Outcome | None:
        visit = self._visit
        match = pattern(visit.site.config.compiler, text).search(visit.uri)
        if match is None:
            return None
        redirect = flag in ("redirect", "permanent") or replacement.startswith(ABSOLUTE)
        visit.capture(match)
        keep_args = not replacement.endswith("?")
        replacement = replacement.removesuffix("?")
        path, question, args = replacement.partition("?")
        quoted = "%" in visit.request.target or "+" in visit.request.target

        def in_args(name: str) -> str:
            value = visit.value(name)
            return escaped_word(value) if quoted and name.isdecimal() else value

        uri = template(path).fill(in_args if redirect else visit.value)
        args = template(args).fill(in_args)
        if keep_args and visit.args:
            args = f"{args}&{visit.args}" if question else visit.args
        if redirect:
            self._stopped = True
            target = f"{uri}?{args}" if args or question else uri
            return visit.redirected(301 if flag == "permanent" else 302, target)
        if not uri:
            visit.log_error("the rewritten URI has a zero length")
            return visit.fail(500)
        visit.uri, visit.args = uri, args
        visit.internal, visit.unchanged = True, False
        if flag == "break":
            visit.in_location = False
        self.moved = flag != "break"
        self._stopped = flag in ("last", "break")
        return None

    def _holds(self, directive: Directive) -> bool:
        """The condition of an ``if``."""
        visit = self._visit
        subject, *rest = condition_words(directive)
        if subject.lstrip("!").startswith("-"):
            path, files = visit.fill(rest[0]), visit.site.files
            found = files.is_dir(path) if subject.endswith("d") else files.exists(path)
            if subject.endswith("f"):
                found = found and not files.is_dir(path)
            return found != subject.startswith("!")
        value = visit.value(subject[1:])
        if not rest:
            return value not in ("", "0")
        operator, text = rest
        if operator.endswith("="):
            return (value == visit.fill(text)) == (operator == "=")
        match = pattern(visit.site.config.compiler, text, ignore_case="*" in operator).search(value)
        if match is not None:
            visit.capture(match)
        return (match is not None) != operator.startswith("!")
