"""The command line of GNU's and busybox's wget."""

from __future__ import annotations

import sys
from dataclasses import dataclass, field
from typing import Final

from podwire.emulator.userland.shell.names import version_of
from podwire.emulator.userland.shell.options import OptionError, Syntax, not_emulated

# wget's default for --tries.
DEFAULT_TRIES = 20
# There is no HTTPS whose certificate could be checked.
_SYNTAX: Final = Syntax(
    "O|output-document= P|directory-prefix= T|timeout= connect-timeout= read-timeout= "
    "t|tries= U|user-agent= header= post-data= o|output-file= Y= w|wait= q|quiet "
    "S|server-response spider c|continue n= no-verbose 4|inet4-only 6|inet6-only "
    "no-check-certificate no-proxy",
    missing="a B b d E e F i k l m N p r V v x bind-address body-data ca-certificate "
    "max-redirect method mirror no-cache no-clobber password post-file "
    "progress recursive retry-connrefused show-progress user waitretry",
    status=2,
)


@dataclass(slots=True)
class Options:
    """The command line; ``timeout_s`` is for reads, and a timeout of 0 means the default."""

    urls: list[str] = field(default_factory=list)
    headers: list[str] = field(default_factory=list)
    output: str = ""
    directory: str = ""
    agent: str = ""
    post: str = ""
    log_file: str = ""
    quiet: bool = False
    terse: bool = False
    resumes: bool = False
    server_response: bool = False
    spider: bool = False
    version: int = 0
    uses_proxy: bool = True
    timeout_s: float = 0.0
    connect_timeout_s: float = 0.0
    wait_s: float = 0.0
    tries: int = DEFAULT_TRIES


def parse_options(argv: list[str]) -> Options:
    """Parse the command line; raises OptionError."""
    args = _SYNTAX.parse(argv)
    if set(args.values("n")) - {"v"}:
        raise not_emulated(f"-n{args.value('n')}", 2)
    if "4" in args and "6" in args:
        raise OptionError("Cannot specify both --inet4-only and --inet6-only.")
    return Options(
        uses_proxy=args.value("Y") != "off" and "no-proxy" not in args,
        urls=args.operands,
        headers=args.values("header"),
        output=args.value("O", ""),
        directory=args.value("P", ""),
        agent=args.value("U", ""),
        post=args.value("post-data", ""),
        log_file=args.value("o", ""),
        quiet="q" in args,
        terse="n" in args or "no-verbose" in args,
        resumes="c" in args,
        server_response="S" in args,
        spider="spider" in args,
        version=version_of(args),
        connect_timeout_s=args.seconds("connect-timeout", args.seconds("T", 0.0)),
        timeout_s=args.seconds("read-timeout", args.seconds("T", 0.0)),
        wait_s=args.seconds("w", 0.0),
        tries=args.number("t", DEFAULT_TRIES) or sys.maxsize,
    )
