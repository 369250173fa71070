"""The command line of a program that is written with cobra and pflag: flags, errors, help."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.go.booleans import parse_bool
from podwire.emulator.base.go.durations import parse_duration_s
from podwire.emulator.base.go.flags import FlagError
from podwire.emulator.base.go.pflags import Option, SingleLetterParser
from podwire.emulator.base.text.tables import aligned
from podwire.emulator.kube.apimachinery.gotext import quote

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    Value = bool | int | float | str


class Flag(NamedTuple):
    """A flag and its default, whose type is the flag's; a float is a duration in seconds."""

    name: str
    default: Value
    text: str
    short: str = ""

    @property
    def type_name(self) -> str:
        """The type as pflag names it in the help."""
        return {bool: "", int: "int", float: "duration", str: "string"}[type(self.default)]

    def parse(self, text: str) -> Value:
        """The value of a text; raises FlagError."""
        problem = ""
        match self.default:
            case bool():
                if (switch := parse_bool(text)) is not None:
                    return switch
                problem = f"strconv.ParseBool: parsing {quote(text)}: invalid syntax"
            case int():
                number = go_int(text)
                if number is not None:
                    return number
                problem = f"strconv.ParseInt: parsing {quote(text)}: invalid syntax"
            case float():
                seconds = parse_duration_s(text)
                if seconds is not None:
                    return seconds
                problem = f"time: invalid duration {quote(text)}"
            case _:
                return text
        shown = f"-{self.short}, --{self.name}" if self.short else f"--{self.name}"
        raise FlagError(f"invalid argument {quote(text)} for {quote(shown)} flag: {problem}")


# What all programs of Kubernetes take for their log.
LOG_FLAGS: Final = (
    Flag("log-flush-frequency", 5.0, "Maximum number of seconds between log flushes"),
    Flag("logtostderr", True, "log to standard error instead of files"),
    Flag("alsologtostderr", False, "log to standard error as well as files"),
    Flag("v", "0", "number for the log level verbosity", "v"),
    Flag("vmodule", "", "comma-separated list of pattern=N settings"),
)


class Options:
    """The values of all flags, and the words that are none."""

    def __init__(self, values: Mapping[str, Value], operands: tuple[str, ...]) -> None:
        self._values = values
        self.operands = operands

    def text(self, name: str) -> str:
        """The value of a flag for text."""
        return str(self._values[name])

    def number(self, name: str) -> int:
        """The value of a flag for whole numbers."""
        return int(self._values[name])

    def seconds(self, name: str) -> float:
        """The value of a flag for a duration."""
        return float(self._values[name])

    def is_set(self, name: str) -> bool:
        """The value of a flag that is true or false."""
        return bool(self._values[name])


def go_int(text: str) -> int | None:
    """What ``strconv.Atoi`` makes of a text; None for an error."""
    digits = text[1:] if text[:1] in ("+", "-") else text
    if not (digits.isascii() and digits.isdigit()) or len(digits) > 18:
        return None
    return int(text)


def parse(words: Sequence[str], flags: Iterable[Flag]) -> Options:
    """Read ``--name value``, ``--name=value``, ``-n value`` and operands; raises FlagError.

    ``--`` ends the flags.
    """
    by_name = {flag.name: flag for flag in (*flags, *LOG_FLAGS)}
    values: dict[str, Value] = {name: flag.default for name, flag in by_name.items()}
    options = {
        name: Option(flag.short, switch=isinstance(flag.default, bool))
        for name, flag in by_name.items()
    }

    def set_value(name: str, text: str) -> None:
        values[name] = by_name[name].parse(text)

    operands = SingleLetterParser(options, set_value).parse(words)
    return Options(values, (*operands.words, *(operands.rest or ())))


def flags_help(name: str, flags: Iterable[Flag]) -> str:
    """The help's table of a subcommand's flags, in the order of their names."""
    rows = [("  -h, --help", f"help for {name}")]
    for flag in flags:
        short = f"  -{flag.short}, " if flag.short else "      "
        default = flag.default
        shown = f" (default {quote(default) if isinstance(default, str) else default})"
        left = f"{short}--{flag.name} {flag.type_name}".rstrip()
        rows.append((left, flag.text + (shown if default else "")))
    rows.sort(key=lambda row: row[0].partition("--")[2])
    return "".join(f"{line}\n" for line in aligned(rows))
