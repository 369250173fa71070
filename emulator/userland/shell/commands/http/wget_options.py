"""The command line of GNU's and busybox's wget."""

from __future__ import annotations

from dataclasses import dataclass, field

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import parse_seconds

# wget's default for --tries.
DEFAULT_TRIES = 20


@dataclass(slots=True)
class Options:
    """The command line; ``timeout_s`` 0 means the default timeouts."""

    urls: list[str] = field(default_factory=list)
    headers: list[str] = field(default_factory=list)
    output: str = ""
    directory: str = ""
    agent: str = ""
    post: str = ""
    quiet: bool = False
    server_response: bool = False
    spider: bool = False
    timeout_s: float = 0.0
    tries: int = DEFAULT_TRIES


def parse_options(argv: list[str]) -> Options:
    """Parse the command line; raises UsageError with the name of an invalid option."""
    options = Options()
    words = list(argv[1:])

    def value(given: str) -> str:
        if given:
            return given
        if not words:
            raise UsageError(argv[0])
        return words.pop(0)

    while words:
        word = words.pop(0)
        if not word.startswith("-") or word == "-":
            options.urls.append(word)
            continue
        if word.startswith("--"):
            name, _, given = word[2:].partition("=")
        else:
            name, given = word[1], word[2:]
            while name in ("q", "S", "c", "nv", "4") and given:
                _flag(options, name)
                name, given = given[0], given[1:]
        match name:
            case "O" | "output-document":
                options.output = value(given)
            case "P" | "directory-prefix":
                options.directory = value(given)
            case "T" | "timeout" | "connect-timeout" | "read-timeout":
                options.timeout_s = _number(value(given), word)
            case "t" | "tries":
                options.tries = int(_number(value(given), word)) or DEFAULT_TRIES
            case "U" | "user-agent":
                options.agent = value(given)
            case "header":
                options.headers.append(value(given))
            case "post-data":
                options.post = value(given)
            case "o" | "output-file" | "Y" | "w" | "wait":
                value(given)
            case _ if not _flag(options, name):
                raise UsageError(word)
    return options


def _flag(options: Options, name: str) -> bool:
    match name:
        case "q" | "quiet":
            options.quiet = True
        case "S" | "server-response":
            options.server_response = True
        case "spider":
            options.spider = True
        case "c" | "no-check-certificate" | "no-verbose" | "n" | "4" | "continue":
            pass
        case _:
            return False
    return True


def _number(text: str, word: str) -> float:
    number = parse_seconds(text)
    if number is None:
        raise UsageError(word)
    return number
