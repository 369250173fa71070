"""curl's command line."""

from __future__ import annotations

from dataclasses import dataclass, field

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.shell.context import parse_seconds

_VALUED = {
    "-o": "output", "--output": "output", "-w": "write_out", "--write-out": "write_out",
    "-m": "max_time", "--max-time": "max_time", "--connect-timeout": "connect_timeout",
    "-H": "header", "--header": "header", "-X": "method", "--request": "method",
    "-d": "data", "--data": "data", "--data-raw": "data", "--data-binary": "data",
    "--data-ascii": "data", "--data-urlencode": "data", "--json": "data", "-F": "form",
    "--form": "form", "-T": "upload", "--upload-file": "upload", "-u": "user", "--user": "user",
    "-b": "cookie", "--cookie": "cookie", "-r": "range", "--range": "range",
    "-A": "agent", "--user-agent": "agent", "--retry": "ignored", "--retry-delay": "ignored",
    "--resolve": "resolve", "--interface": "interface", "--max-redirs": "ignored",
    "--cacert": "cacert", "-e": "referer", "--referer": "referer", "--url": "url",
}  # fmt: skip
_FLAGS = {
    "-s": "silent", "--silent": "silent", "-S": "show_error", "--show-error": "show_error",
    "-v": "verbose", "--verbose": "verbose", "-I": "head", "--head": "head",
    "-i": "include", "--include": "include", "-L": "location", "--location": "location",
    "-f": "fail", "--fail": "fail", "-k": "insecure", "--insecure": "insecure",
    "-4": "ipv4", "--ipv4": "ipv4", "-G": "get", "--get": "get", "-N": "no_buffer",
    "--no-buffer": "no_buffer", "-0": "http10", "--http1.0": "http10", "-O": "remote_name",
    "-g": "globoff", "--globoff": "globoff", "-q": "no_config", "--disable": "no_config",
    "--compressed": "compressed", "--no-progress-meter": "silent_meter",
}  # fmt: skip
# Options of curl that the emulated one lacks.
_NOT_EMULATED = frozenset(
    ("-C", "-E", "-K", "-P", "-U", "-Z", "-a", "-c", "-n", "-t", "-x", "-z", "--anyauth", "--cert",
     "--config", "--continue-at", "--cookie-jar", "--digest", "--doh-url", "--http2",
     "--http2-prior-knowledge", "--key", "--limit-rate", "--netrc", "--next", "--ntlm",
     "--parallel", "--proxy", "--socks5", "--socks5-hostname", "--trace", "--trace-ascii",
     "--unix-socket")
)  # fmt: skip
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
    flags: dict[str, bool] = field(default_factory=dict)
    output: str = ""
    write_out: str = ""
    method: str = ""
    agent: str = ""
    referer: str = ""
    interface: str = ""
    cacert: str = ""
    upload: str = ""
    user: str = ""
    cookie: str = ""
    range: str = ""
    max_time: float = 0.0
    connect_timeout: float = 0.0

    def on(self, name: str) -> bool:
        """True if the flag was given."""
        return self.flags.get(name, False)


def parse_options(argv: list[str]) -> Options:
    """Parse the command line; raises UsageError with curl's message."""
    options = Options()
    words = list(argv[1:])
    while words:
        word = words.pop(0)
        if not word.startswith("-") or word == "-":
            options.urls.append(word)
        elif word.startswith("--"):
            name, equals, value = word.partition("=")
            if equals and name in _VALUED:
                words.insert(0, value)
                word = name
            _long(options, word, words)
        else:
            _short(options, word, words)
    return options


def _long(options: Options, word: str, words: list[str]) -> None:
    if word in _FLAGS:
        options.flags[_FLAGS[word]] = True
    elif word in _VALUED:
        _value(options, word, words)
    else:
        raise _unknown(word, word)


def _unknown(flag: str, word: str) -> UsageError:
    if flag in _NOT_EMULATED:
        return UsageError(f"curl: option {flag}: is not emulated\n")
    return UsageError(f"curl: option {word}: is unknown\n{HELP_HINT}")


def _short(options: Options, word: str, words: list[str]) -> None:
    for index, letter in enumerate(word[1:], 1):
        flag = f"-{letter}"
        if flag in _FLAGS:
            options.flags[_FLAGS[flag]] = True
        elif flag in _VALUED:
            if word[index + 1 :]:
                words.insert(0, word[index + 1 :])
            _value(options, flag, words)
            return
        else:
            raise _unknown(flag, word)


def _value(options: Options, flag: str, words: list[str]) -> None:
    if not words:
        raise UsageError(f"curl: option {flag}: requires parameter\n{HELP_HINT}")
    value, name = words.pop(0), _VALUED[flag]
    if name in ("max_time", "connect_timeout"):
        seconds = parse_seconds(value)
        if seconds is None:
            raise UsageError(
                f"curl: option {flag}: expected a proper numerical parameter\n{HELP_HINT}"
            )
        setattr(options, name, seconds)
    elif name == "header":
        options.headers.append(value)
    elif name == "data":
        options.data.append((flag, value))
    elif name in ("form", "resolve"):
        getattr(options, name).append(value)
    elif name == "url":
        options.urls.append(value)
    elif name != "ignored":
        setattr(options, name, value)
