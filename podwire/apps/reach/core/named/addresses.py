"""Finds the addresses in an argument, a variable or a configuration file.

The formats are unknown, so the text is read line by line.  An address is ``HOST:PORT``, a URL, or a
host and a port in two settings with the same stem.  The words before it on its line are its label,
which shows whether the program connects to it or only passes it on.

No result contains any other part of the text, so credentials cannot reach a report.  Each
repetition in the patterns is bounded, so the time is linear in the length of the text.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

# The characters of a text that are read; no ConfigMap is larger.
MAX_TEXT: Final = 1 << 20
# The addresses that are taken from one text; more are a data set, not a configuration.
MAX_ADDRESSES: Final = 1000
# The characters before an address in which its label is sought.
MAX_LABEL: Final = 80

# The port of a value that may be a host name, and has nothing else.
NO_PORT: Final = 0

_DEFAULT_PORTS: Final = {
    "amqp": 5672,
    "amqps": 5671,
    "http": 80,
    "https": 443,
    "ldap": 389,
    "ldaps": 636,
    "mariadb": 3306,
    "mongodb": 27017,
    "mysql": 3306,
    "nats": 4222,
    "postgres": 5432,
    "postgresql": 5432,
    "redis": 6379,
    "rediss": 6379,
    "ws": 80,
    "wss": 443,
}
_HOST: Final = r"[a-z0-9][a-z0-9.-]{0,253}"
# A host does not continue a word, a path or a variable that was not expanded.
_ADDRESS: Final = re.compile(
    r"(?:(?<![a-z0-9])(?P<scheme>[a-z][a-z0-9]{0,19}):///?|(?<![\w./$%)}*-]))"
    rf"(?P<host>(?>{_HOST}))(?::(?P<port>\d{{1,5}})(?![\w@-]|\.\d)|(?![\w@:$%{{]))",
    re.ASCII,
)
_CREDENTIALS: Final = re.compile(r"://[^\s/]{0,512}@")
_NETCAT: Final = re.compile(
    rf"\bnc(?: -[a-z]{{1,5}}(?: ?\d{{1,3}})?){{0,4}} ({_HOST}) (\d{{1,5}})\b", re.ASCII
)
# The options of database clients, such as ``pg_isready -h db -p 5432``.
_HOST_AND_PORT_OPTIONS: Final = re.compile(rf" -h ?({_HOST}) -p ?(\d{{1,5}})\b", re.ASCII)
# How comments of several lines begin and end.  Within a line, ``/*`` is more often part of a path.
_LONG_COMMENTS: Final = {re.compile(r"\s*<!--"): "-->", re.compile(r"\s*/\*(?:[\s*]|$)"): "*/"}
_COMMENT: Final = re.compile(r"^(?:;|//|-- |<!--|/\*|\* )|(?:^|\s)(?:#|// )")
_SETTING: Final = re.compile(r"""["']?([\w.-]{1,80})["']?\s{0,20}[:= ]\s{0,20}["']?([^\s"',;]*)""")
# One of several settings in a line, as in JSON or in ``Host=db;Port=5432``.
_INLINE_SETTING: Final = re.compile(
    r"""(?<![\w.-])([\w.-]{1,80})["']? ?[:=] ?["']?([\w.-]{1,253})(?![^\s"',;])"""
)
_BRACKETS: Final = re.compile(r"[][{}]")
_HOST_NAME: Final = re.compile(r"(.*?)(?:host(?:name)?|server|addr(?:ess)?|service|url)")
_HOST_VALUE: Final = re.compile(rf"(?:[a-z]{{1,20}}://)?({_HOST})/?")
_PORT_NAMES: Final = ("port", "portnumber", "portvalue")
_PORT_VALUE: Final = re.compile(r"[0-9]{1,5}")
_SWITCHED_OFF: Final = re.compile(r"(.*?)enabled?")

# Labels of addresses that are announced, compared or given to other programs.
_PASSED_ON: Final = re.compile(
    r"advertis|adv.addr|announce|external|public|callback|redirect|origin|allowed|cors|trusted"
    r"|no.?proxy|listen|\bbind|inject|issuer|audience|href|link|example|description|(?:root|site"
    r"|self|query).?url|\b(?:echo|printf|info|warn|log)\s"
)
_ADDRESS_LABEL: Final = re.compile("addr|host|url|uri|endpoint|server|broker|upstream|target|peer")


class Address(NamedTuple):
    """A host and a port in a text."""

    host: str
    port: int
    # Whether it cannot be something else, as ``redis:7`` can be an image.
    is_evident: bool = True
    # Whether the port is only the default of a URL's scheme.
    has_default_port: bool = False
    # Whether there is a sign that the program does not connect to it.
    is_doubtful: bool = False
    # That of a URL.
    scheme: str = ""
    # Whether a name without a port is in a setting for a host, such as ``DB_HOST``.
    has_host_label: bool = False


def addresses_in(text: str, label: str = "") -> list[Address]:
    """Return the distinct addresses in a text; ``label`` is the name of its variable or option."""
    found: dict[Address, None] = {}
    for address in _all_addresses(text[:MAX_TEXT].lower(), label.lower()):
        if 0 < address.port < 65536:
            found[address] = None
        if len(found) == MAX_ADDRESSES:
            break
    return list(found)


def bare_host(value: str, label: str) -> Address | None:
    """Return a whole value as an address without a port, if it has the form of a host name."""
    if not re.fullmatch(_HOST, value):
        return None
    is_doubtful = bool(_PASSED_ON.search(label.lower()))
    has_host_label = label.lower().endswith(("host", "hostname", "addr", "address"))
    return Address(
        value,
        NO_PORT,
        is_evident=".svc" in value,
        is_doubtful=is_doubtful,
        has_host_label=has_host_label,
    )


def _all_addresses(text: str, label: str) -> Iterator[Address]:
    for block in _blocks(text):
        settings = []
        for line in block:
            if setting := _SETTING.match(line):
                settings.append((setting[1], setting[2]))
        is_off = "" in switched_off(settings)
        addresses = [address for _, address in paired(settings)]
        for line in block:
            addresses += _in_line(line, label)
        for address in addresses:
            yield address._replace(is_doubtful=True) if is_off else address


def _blocks(text: str) -> Iterator[list[str]]:
    """Yield the runs of lines that belong to one mapping or section, without their comments."""
    block: list[str] = []
    block_indent = 0
    for written in _outside_long_comments(text.splitlines()):
        line = written.lstrip()
        starts_block = line.startswith(("- ", "[", "{"))
        line = line.removeprefix("- ")
        indent = len(written) - len(line)
        if comment := _COMMENT.search(line):
            line = line[: comment.start()]
        if not line:
            continue
        if starts_block or indent != block_indent:
            yield block
            block, block_indent = [], indent
        block.append(line)
    yield block


def _outside_long_comments(lines: Iterable[str]) -> Iterator[str]:
    """Omit the lines from one that starts with ``<!--`` or ``/*`` to the end of that comment."""
    end = ""
    for line in lines:
        for start in _LONG_COMMENTS:
            if not end and start.match(line):
                end = _LONG_COMMENTS[start]
        if not end:
            yield line
        elif end in line:
            yield line.partition(end)[2]
            end = ""


def _in_inline_settings(line: str) -> Iterator[Address]:
    """Yield the hosts and ports that are separate settings of one object within a line."""
    for part in _BRACKETS.split(line):
        settings = _INLINE_SETTING.findall(part)
        is_off = "" in switched_off(settings)
        for _, address in paired(settings):
            yield address._replace(is_doubtful=True) if is_off else address


def _in_line(line: str, label: str) -> Iterator[Address]:
    line = _CREDENTIALS.sub("://", line)
    for command in (_NETCAT, _HOST_AND_PORT_OPTIONS):
        for match in command.finditer(line):
            yield Address(match[1], int(match[2]))
    yield from _in_inline_settings(line)
    # The label of a list's first address also applies to the others.
    start_of_line = ""
    for match in _ADDRESS.finditer(line):
        scheme, host, port = match["scheme"], match["host"], match["port"]
        if not port and scheme not in _DEFAULT_PORTS:
            continue
        before = line[max(match.start() - MAX_LABEL, 0) : match.start()]
        start_of_line = start_of_line or line[: min(match.start(), MAX_LABEL)] + "="
        words = f"{label}={start_of_line}{_last_word(before)}"
        yield Address(
            host,
            int(port or _DEFAULT_PORTS[scheme]),
            is_evident=bool(scheme or ".svc" in host or _ADDRESS_LABEL.search(words)),
            has_default_port=not port,
            is_doubtful=bool(_PASSED_ON.search(words)),
            scheme=scheme or "",
        )


def _last_word(text: str) -> str:
    """Return the last word of a text, unless it is an earlier address of a list."""
    words = text.split()
    return words[-1].rpartition(",")[2] if words else ""


def _plain(name: str) -> str:
    """Return a setting's name without case and separators: ``dbhost`` for ``DB_HOST``."""
    return "".join(filter(str.isalnum, name[:MAX_LABEL].lower()))


def paired(settings: Sequence[tuple[str, str]]) -> Iterator[tuple[str, Address]]:
    """Yield the addresses in pairs such as ``DB_HOST`` and ``DB_PORT``, with the first's name."""
    values = {_plain(name): value for name, value in settings}
    for name, value in settings:
        host_name = _HOST_NAME.fullmatch(_plain(name))
        host = _HOST_VALUE.fullmatch(value.lower())
        if not host_name or not host:
            continue
        stem = host_name[1]
        ports = (values.get(stem + ending) for ending in _PORT_NAMES)
        port = next(filter(None, ports), "")
        if not _PORT_VALUE.fullmatch(port) or not 0 < int(port) < 65536:
            continue
        # Without a stem, the port may be the one on which the program itself listens.
        is_evident = bool(stem) or name.lower().lstrip("-") == "host"
        is_doubtful = bool(_PASSED_ON.search(name.lower()))
        yield name, Address(host[1], int(port), is_evident, is_doubtful=is_doubtful)


def switched_off(settings: Iterable[tuple[str, str]]) -> set[str]:
    """Return the stems of the features that are off: ``cache`` for ``CACHE_ENABLED=false``."""
    stems = set()
    for name, value in settings:
        if value.lower() in ("false", "no", "off", "0") and (
            switch := _SWITCHED_OFF.fullmatch(_plain(name))
        ):
            stems.add(switch[1])
    return stems


def belongs_to(name: str, stems: Iterable[str]) -> bool:
    """Return whether a setting's name starts with one of the stems of ``switched_off``."""
    return any(stem and _plain(name).startswith(stem) for stem in stems)
