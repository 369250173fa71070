"""curl's command line."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import parse_seconds
from podwire.emulator.userland.shell.options import (
    MissingValueError,
    OptionError,
    Syntax,
    UnknownOptionError,
)

# -N, -q, --http1.1 and --no-progress-meter select what this curl always does.
_SYNTAX: Final = Syntax(
    "output|o= write-out|w= max-time|m= connect-timeout= header|H= request|X= data|d= data-raw= "
    "data-binary= data-ascii= data-urlencode= json= form|F= upload-file|T= user|u= cookie|b= "
    "range|r= user-agent|A= retry= retry-delay= retry-max-time= retry-connrefused retry-all-errors "
    "resolve= interface= max-redirs= cacert= referer|e= url= dump-header|D= silent|s show-error|S "
    "verbose|v head|I include|i location|L fail|f insecure|k ipv4|4 ipv6|6 get|G no-buffer|N "
    "http1.0|0 http1.1 remote-name|O globoff|g disable|q compressed no-progress-meter help|h "
    "version|V noproxy= path-as-is",
    inert="tcp-nodelay no-keepalive",
    missing="# 1 2 3 : a B C c E J j K l M n P p Q R t U x Y y Z z anyauth basic capath cert "
    "ciphers config connect-to continue-at cookie-jar create-dirs digest dns-servers doh-url "
    "fail-early fail-with-body http2 http2-prior-knowledge http3 keepalive-time key "
    "limit-rate local-port location-trusted manual netrc next ntlm "
    "oauth2-bearer output-dir parallel progress-bar proto proxy raw socks5 "
    "socks5-hostname speed-limit speed-time stderr tls-max tlsv1.2 tlsv1.3 trace "
    "trace-ascii trace-time unix-socket",
)
# The fields of Options that take an option's last value.
_FIELDS: Final = {
    "write-out": "write_out", "request": "method", "user-agent": "agent", "referer": "referer",
    "interface": "interface", "cacert": "cacert", "upload-file": "upload", "user": "user",
    "cookie": "cookie", "range": "range", "dump-header": "dump_header",
}  # fmt: skip
_NUMBERS: Final = (
    "max-time", "connect-timeout", "retry", "retry-delay", "retry-max-time", "max-redirs",
)  # fmt: skip
_GLOB: Final = re.compile(r"\[\w+-\w+(:\d+)?\]|\{[^{}]*,[^{}]*\}")
HELP_HINT = "curl: try 'curl --help' or 'curl --manual' for more information\n"


@dataclass(slots=True)
class Options:
    """The command line."""

    urls: list[str] = field(default_factory=list)
    headers: list[str] = field(default_factory=list)
    # With the option of each.
    data: list[tuple[str, str]] = field(default_factory=list)
    form: list[str] = field(default_factory=list)
    resolve: list[str] = field(default_factory=list)
    flags: set[str] = field(default_factory=set)
    # The file for each URL in turn; None means the name in the URL (-O).
    outputs: list[str | None] = field(default_factory=list)
    dump_header: str = ""
    write_out: str = ""
    method: str = ""
    agent: str = ""
    referer: str = ""
    noproxy: str = ""
    interface: str = ""
    cacert: str = ""
    upload: str = ""
    user: str = ""
    cookie: str = ""
    range: str = ""
    version: int = 0
    max_time: float = 0.0
    connect_timeout: float = 0.0
    retry: float = 0
    retry_delay: float = 0.0
    retry_max_time: float = 0.0
    max_redirs: float = 50

    def on(self, name: str) -> bool:
        """True if the flag was given."""
        return name in self.flags


def parse_options(argv: list[str]) -> Options:
    """Parse the command line; raises UsageError with curl's message."""
    try:
        args = _SYNTAX.parse(argv)
    except UnknownOptionError as error:
        problem = "requires parameter" if isinstance(error, MissingValueError) else "is unknown"
        raise UsageError(f"curl: option {error.word}: {problem}\n{HELP_HINT}") from None
    except OptionError as error:
        text = re.sub(r"^(\S+) is not", r"option \1: is not", str(error))
        raise UsageError(f"curl: {text}\n") from None
    options = Options(
        urls=[*args.values("url"), *args.operands],
        headers=args.values("header"),
        form=args.values("form"),
        resolve=args.values("resolve"),
        flags=args.flags,
        noproxy=args.value("noproxy", ""),
    )
    for name, value in args.options:
        if name in _FIELDS:
            setattr(options, _FIELDS[name], value)
        elif name in _NUMBERS:
            number = float("inf") if (name, value) == ("max-redirs", "-1") else parse_seconds(value)
            if number is None:
                flag = "-m" if name == "max-time" and "--max-time" not in argv else f"--{name}"
                raise UsageError(
                    f"curl: option {flag}: expected a proper numerical parameter\n{HELP_HINT}"
                )
            setattr(options, name.replace("-", "_"), number)
        elif name.startswith(("data", "json")):
            options.data.append((f"--{name}", value))
        elif name in ("ipv4", "ipv6"):
            options.version = int(name[-1])
        elif name in ("output", "remote-name"):
            options.outputs.append(value if name == "output" else None)
    if args.values("json"):
        given = {re.split("[:;]", header)[0].lower() for header in options.headers}
        defaults = (name for name in ("Content-Type", "Accept") if name.lower() not in given)
        options.headers += [f"{name}: application/json" for name in defaults]
    if not options.on("globoff") and any(map(_GLOB.search, options.urls)):
        raise UsageError("curl: URL globbing is not emulated; -g sends the URL as it is\n")
    return options
