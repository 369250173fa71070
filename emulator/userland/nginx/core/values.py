"""Validates the values of directives, with nginx's error messages."""

from __future__ import annotations

import posixpath
import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import prefix_or_none
from podwire.emulator.userland.nginx.core.config import Config, Name, host_and_port
from podwire.emulator.userland.nginx.core.memory import Zones
from podwire.emulator.userland.nginx.core.resolver import parse_resolver
from podwire.emulator.userland.nginx.core.scope import Location, Scope
from podwire.emulator.userland.nginx.core.syntax import ConfigError, Directive, condition_words
from podwire.emulator.userland.nginx.core.template import pattern, template
from podwire.emulator.userland.nginx.core.variables import is_known

if TYPE_CHECKING:
    from podwire.emulator.base.patterns import Pattern

# Directives that one block may have more than once.
_REPEATABLE: Final = frozenset(
    [
        "access_log",
        "add_header",
        "allow",
        "break",
        "deny",
        "env",
        "error_log",
        "error_page",
        "if",
        "index",
        "limit_conn",
        "limit_conn_zone",
        "limit_except",
        "limit_req",
        "limit_req_zone",
        "listen",
        "location",
        "log_format",
        "map",
        "proxy_cache_path",
        "proxy_cache_valid",
        "proxy_hide_header",
        "proxy_pass_header",
        "proxy_redirect",
        "proxy_set_header",
        "return",
        "rewrite",
        "server",
        "server_name",
        "set",
        "types",
        "upstream",
        "gzip_types",
    ]
)
# By directive, the index of the first argument that may contain variables.
_TEMPLATES: Final = {
    "access_log": 0, "add_header": 1, "alias": 0, "error_page": -1, "log_format": 1,
    "proxy_pass": 0, "proxy_set_header": 1, "return": 0, "rewrite": 1, "root": 0, "set": 1,
    "try_files": 0, "index": 0, "proxy_redirect": 0, "charset": 0, "proxy_method": 0,
    "proxy_cache_key": 0, "proxy_cache_bypass": 0, "proxy_no_cache": 0, "limit_rate": 0,
    "limit_rate_after": 0, "proxy_cache": 0, "expires": -1,
}  # fmt: skip
_METHOD_NAMES: Final = frozenset(
    [
        "GET",
        "HEAD",
        "POST",
        "PUT",
        "DELETE",
        "MKCOL",
        "COPY",
        "MOVE",
        "OPTIONS",
        "PROPFIND",
        "PROPPATCH",
        "LOCK",
        "UNLOCK",
        "PATCH",
    ]
)


class Values:
    """Checks the directives of one block after the other, and collects what they need."""

    def __init__(self, config: Config) -> None:
        self._config = config
        self._used: dict[str, None] = {}
        # The variables that the configuration defines.
        self.defined: set[str] = set()
        self._zones = Zones()

    def finish(self) -> None:
        """Raise ConfigError if an undefined variable or zone is used."""
        if http := self._config.main.own.get("http"):
            self._zones.finish(http[0])
        for name in self._used:
            if not is_known(name) and name not in self.defined:
                raise ConfigError(f'unknown "{name}" variable')

    def use(self, directive: Directive, text: str) -> None:
        """Note the variables of a text."""
        try:
            self._used |= dict.fromkeys(template(text).variables)
        except UsageError as error:
            raise directive.error(str(error)) from None

    def regex(self, directive: Directive, text: str, *, ignore_case: bool = False) -> Pattern:
        """A regular expression, whose named groups are variables."""
        try:
            found = pattern(self._config.compiler, text, ignore_case=ignore_case)
        except UsageError as error:
            raise directive.error(str(error)) from None
        self.defined |= set(found.groupindex)
        return found

    def check(self, scope: Scope) -> None:
        """Check the values of one block."""
        for name, found in scope.own.items():
            if len(found) > 1 and name not in _REPEATABLE:
                raise found[1].error(f'"{name}" directive is duplicate')
            for directive in found:
                self._zones.note(directive)
                if name in _TEMPLATES:
                    for text in directive.args[_TEMPLATES[name] :]:
                        self.use(directive, text)
                self._value(scope, directive)
        if "root" in scope.own and "alias" in scope.own:
            first, second = [each for each in scope.block if each.name in ("root", "alias")][:2]
            raise second.error(
                f'"{second.name}" directive is duplicate, '
                f'"{first.name}" directive was specified earlier'
            )

    def _value(self, scope: Scope, directive: Directive) -> None:
        args = directive.args
        is_log = directive.name in ("access_log", "error_log")
        if is_log and "$" not in args[0] and args[0] not in ("off", "stderr"):
            self._config.logs[posixpath.join(self._config.prefix, args[0])] = None
        match directive.name:
            case "access_log" if args[0] == "off" and len(args) > 1:
                raise directive.error(f'invalid parameter "{args[1]}"')
            case "access_log" if len(args) > 1 and "=" not in args[1]:
                if args[1] not in self._config.formats:
                    raise directive.error(f'unknown log format "{args[1]}"')
            case "error_page":
                self._error_page(directive)
            case "return":
                code = args[0]
                is_url = len(args) == 1 and code.startswith(("http://", "https://", "$scheme"))
                if not is_url and not re.fullmatch(r"[0-9]{1,3}", code):
                    raise directive.error(f'invalid return code "{code}"')
            case "rewrite":
                self.regex(directive, args[0])
                if args[2:] not in ((), ("last",), ("break",), ("redirect",), ("permanent",)):
                    raise directive.error(f'invalid parameter "{args[2]}"')
            case "set":
                name = args[0].removeprefix("$")
                if not args[0].startswith("$") or not name:
                    raise directive.error(f'invalid variable name "{args[0]}"')
                if is_known(name) and name not in ("args", "limit_rate"):
                    raise directive.error(f'the duplicate "{name}" variable')
                if name == "limit_rate" and args[1] != "0":
                    raise directive.error(
                        '"$limit_rate" is not emulated: remove it to serve without that limit'
                    )
                self.defined.add(name)
            case "if":
                self._if(scope, directive)
            case "expires":
                self._expires(directive)
            case "allow" | "deny" if args[0] != "all":
                if prefix_or_none(args[0], strict=False) is None:
                    raise directive.error(f'invalid parameter "{args[0]}"')
            case "limit_except":
                for method in args:
                    if method.upper() not in _METHOD_NAMES:
                        raise directive.error(f'invalid method "{method}"')
                inner = Scope(directive.block or (), scope)
                self.check(inner)
            case "proxy_pass":
                self._proxy(scope, directive)
            case "resolver":
                self._resolver(directive)

    def _resolver(self, directive: Directive) -> None:
        for host, _ in parse_resolver(directive).servers:
            missing = directive.error(f'host not found in resolver "{host}"')
            self._config.names.append(Name(host, missing))

    def _expires(self, directive: Directive) -> None:
        *modified, time = directive.args
        if "$" in time and not modified:
            return
        words = "" if modified else "off|epoch|max|@[0-9hms]+|"
        if modified not in ([], ["modified"]) or not re.fullmatch(
            rf"{words}[+-]?([0-9]+[smhdwMy]? *)+", time
        ):
            raise directive.error('"expires" directive invalid value')

    def _error_page(self, directive: Directive) -> None:
        *codes, _ = directive.args
        if codes and codes[-1].startswith("="):
            if not re.fullmatch(r"=[0-9]{0,3}", codes[-1]):
                raise directive.error(f'invalid value "{codes[-1]}"')
            codes = codes[:-1]
        for code in codes:
            if not re.fullmatch(r"[0-9]{1,9}", code):
                raise directive.error(f'invalid value "{code}"')
            if not 300 <= int(code) <= 599 or int(code) == 499:
                raise directive.error(f'value "{code}" must be between 300 and 599')

    def _if(self, scope: Scope, directive: Directive) -> None:
        subject, *rest = condition_words(directive)
        if re.fullmatch(r"!?-[fdex]", subject) and len(rest) == 1:
            self.use(directive, rest[0])
        elif not re.fullmatch(r"\$\w+", subject) or len(rest) not in (0, 2):
            raise directive.error(f'invalid condition "{subject}"')
        else:
            self._used[subject[1:]] = None
            if rest and rest[0] in ("~", "~*", "!~", "!~*"):
                self.regex(directive, rest[1], ignore_case="*" in rest[0])
            elif rest and rest[0] not in ("=", "!="):
                raise directive.error(f'unexpected "{rest[0]}" in condition')
        inner = next(inner for step, inner in scope.steps if step is directive)
        assert inner is not None
        self.check(inner)

    def _proxy(self, scope: Scope, directive: Directive) -> None:
        url = directive.args[0]
        if "$" in url:
            return
        scheme, separator, rest = url.partition("://")
        if not separator or scheme.lower() not in ("http", "https"):
            raise directive.error("invalid URL prefix")
        where, slash, _ = rest.partition("/")
        if slash and not (isinstance(scope, Location) and scope.kind in ("", "=", "^~")):
            raise directive.error(
                '"proxy_pass" cannot have URI part in location given by regular expression, '
                'or inside named location, or inside "if" statement, '
                'or inside "limit_except" block'
            )
        if where in self._config.groups:
            return
        if (group := where.partition(":")[0]) in self._config.groups:
            wrong = where.partition(":")[2]
            raise directive.error(f'upstream "{group}" may not have port {wrong}')
        try:
            host, port = host_and_port(where, 443 if scheme.lower() == "https" else 80)
        except UsageError as error:
            raise directive.error(f'{error} in upstream "{rest}"') from None
        name = Name(host, directive.error(f'host not found in upstream "{host}"'))
        if f"{host}:{port}" not in self._config.single:
            self._config.single[f"{host}:{port}"] = name
            self._config.names.append(name)
