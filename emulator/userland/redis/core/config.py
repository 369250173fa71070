"""The server's configuration: a file, the command line, CONFIG GET and CONFIG SET."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.userland.redis.core.directives import DEFAULTS, IMMUTABLE, MEMORY, RANGES
from podwire.emulator.userland.redis.core.patterns import compile_pattern
from podwire.emulator.userland.redis.core.resp import MAX_BULK_BYTES, split_words

if TYPE_CHECKING:
    from collections.abc import Sequence

_UNITS: Final = {
    "": 1, "b": 1, "k": 1000, "kb": 1024, "m": 1000**2, "mb": 1024**2, "g": 1000**3, "gb": 1024**3,
}  # fmt: skip
_SIZE: Final = re.compile(r"(\d{1,15})([a-z]*)")
_SAVE_POINTS: Final = re.compile(r"\s*([0-9]{1,12}\s+[0-9]{1,12}(\s+|$))*")
_POLICIES: Final = (
    *("volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl"),
    *("allkeys-lru", "allkeys-lfu", "allkeys-random", "noeviction"),
)
# Directives with several words; all others have one.
SEVERAL: Final = frozenset(
    (
        "bind",
        "client-output-buffer-limit",
        "latency-tracking-info-percentiles",
        "oom-score-adj-values",
        "replicaof",
        "save",
    )
)


class ConfigError(UsageError):
    """A directive that is unknown or has a wrong value; the text is Redis'."""


def current_name(name: str) -> str:
    """The name since Redis 5 and 7 of a directive that has an older one."""
    name = name.lower()
    if name == "slaveof":
        return "replicaof"
    for old, new in (("slaves", "replicas"), ("slave", "replica"), ("ziplist", "listpack")):
        name = name.replace(old, new)
    return name


def _old_names(name: str) -> list[str]:
    if name == "replicaof":
        return ["slaveof"]
    renamed = name.replace("replica", "slave").replace("listpack", "ziplist")
    kept = ("slave-announced", "list-max-slave", "cluster-allow", "repl-diskless")
    return [renamed] if renamed != name and not renamed.startswith(kept) else []


class Config:
    """What differs from the defaults."""

    __slots__ = ("file", "values")

    def __init__(self, values: dict[str, str] | None = None) -> None:
        self.values = values or {}
        self.file = ""

    def get(self, name: str) -> str:
        """The text of a directive."""
        found = self.values.get(name)
        return DEFAULTS[name] if found is None else found

    def number(self, name: str) -> int:
        """The number of a directive."""
        return int(self.get(name))

    def flag(self, name: str) -> bool:
        """True for ``yes``."""
        return self.get(name) == "yes"

    def save_points(self) -> list[tuple[int, int]]:
        """The seconds and the number of changes after which the server saves a snapshot."""
        numbers = [int(word) for word in self.get("save").split()]
        return list(zip(numbers[::2], numbers[1::2], strict=True))

    def matching(self, patterns: Sequence[bytes]) -> dict[str, str]:
        """All directives whose name, old or new, matches one of the patterns."""
        everything = {**DEFAULTS, **self.values}
        everything["proto-max-bulk-len"] = str(MAX_BULK_BYTES)
        everything |= {old: everything[name] for name in everything for old in _old_names(name)}
        found: dict[str, str] = {}
        for pattern in patterns:
            name = pattern.decode("utf-8", "surrogateescape")
            if name.lower() in everything:
                # A whole name comes back as it was typed.
                found[name] = everything[name.lower()]
            else:
                matches = compile_pattern(pattern, ignore_case=True).fullmatch
                found |= {name: each for name, each in everything.items() if matches(name.encode())}
        return found

    def set(self, name: str, words: Sequence[str], *, running: bool = False) -> None:
        """Change a directive; raises ConfigError with the reason."""
        name = current_name(name)
        default = DEFAULTS.get(name)
        if default is None or not words or (len(words) > 1 and name not in SEVERAL):
            raise ConfigError("Bad directive or wrong number of arguments")
        if running and name in IMMUTABLE:
            raise ConfigError("can't set immutable config")
        value = " ".join(words)
        if name == "save" and not running and value and "save" in self.values:
            value = f"{self.values['save']} {value}".strip()
        if name in MEMORY:
            value = str(parse_size(value))
        elif default in ("yes", "no") and name != "supervised":
            value = value.lower()
            if value not in ("yes", "no"):
                raise ConfigError("argument must be 'yes' or 'no'")
        elif default.isdigit():
            _check_number(name, value)
        elif name == "maxmemory-policy" and value not in _POLICIES:
            names = ", ".join(_POLICIES)
            raise ConfigError(f"argument(s) must be one of the following: {names}")
        elif name == "save" and not _SAVE_POINTS.fullmatch(value):
            raise ConfigError("Invalid save parameters")
        elif name == "aclfile" and value:
            raise ConfigError("Podwire's Redis does not emulate ACL users; use requirepass")
        elif name == "replicaof":
            value = _master(value)
        self.values[name] = value


def _check_number(name: str, text: str) -> None:
    if not re.fullmatch(r"-?\d{1,19}", text, re.ASCII):
        raise ConfigError("argument couldn't be parsed into an integer")
    least, most = RANGES.get(name, (-(2**63), 2**63 - 1))
    if not least <= int(text) <= most:
        raise ConfigError(f"argument must be between {least} and {most} inclusive")


def _master(text: str) -> str:
    """The value of ``replicaof``: host and port, or nothing."""
    words = text.split()
    if len(words) != 2:
        raise ConfigError("wrong number of arguments")
    host, port = words
    if (host.lower(), port.lower()) == ("no", "one"):
        return ""
    if not re.fullmatch(r"\d{1,5}", port, re.ASCII) or int(port) > RANGES["port"][1]:
        raise ConfigError("Invalid master port")
    return f"{host} {port}"


def parse_size(text: str) -> int:
    """Bytes of ``2mb``; raises ConfigError."""
    match = _SIZE.fullmatch(text.lower())
    if match is None or match[2] not in _UNITS:
        raise ConfigError("argument must be a memory value")
    return int(match[1]) * _UNITS[match[2]]


def parse_config(text: str, version: str) -> Config:
    """Read a file; raises ConfigError with the message with which Redis exits."""
    config = Config()
    for number, line in enumerate(text.splitlines(), 1):
        line = line.strip()
        if not line or line.startswith("#"):
            continue
        words = split_words(line.encode("utf-8", "surrogateescape"))
        try:
            if words is None:
                raise ConfigError("Unbalanced quotes in configuration line")
            name, *values = (word.decode("utf-8", "surrogateescape") for word in words)
            config.set(name, values)
        except ConfigError as error:
            raise ConfigError(
                f"\n*** FATAL CONFIG FILE ERROR (Redis {version}) ***\n"
                f"Reading the configuration file, at line {number}\n>>> '{line}'\n{error}"
            ) from None
    return config


def options_as_text(words: Sequence[str]) -> str:
    """Directives for ``--port 7000 --save ""``, as lines of a file."""
    lines: list[str] = []
    for word in words:
        if word.startswith("--"):
            lines.append(word[2:])
        elif lines:
            quoted = word.replace("\\", "\\\\").replace('"', '\\"')
            lines[-1] += f' "{quoted}"'
    return "\n".join(lines)
