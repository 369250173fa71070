"""What the generators share: their input, and the values that several flags take."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from podwire.emulator.base.go.pflags import Option
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.arguments import Arguments
    from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind

# What clients print of objects that do not exist yet.
_EMPTY_STATUS: Final[Mapping[str, Object]] = {
    "CronJob": {},
    "Deployment": {},
    "Ingress": {"loadBalancer": {}},
    "Job": {},
    "Namespace": {},
    "Pod": {},
    "PodDisruptionBudget": dict.fromkeys(
        ("currentHealthy", "desiredHealthy", "disruptionsAllowed", "expectedPods"), 0
    ),
    "ResourceQuota": {},
    "Service": {"loadBalancer": {}},
}


class Request(NamedTuple):
    """The input of ``kubectl create KIND NAME``."""

    name: str
    args: Arguments
    kinds: Sequence[Kind]
    # Returns the content of a file; raises UsageError.
    read_file: Callable[[str], bytes]
    # Returns the names of the files in a directory, or None if the path is not a directory.
    list_files: Callable[[str], list[str] | None]
    # Appends random characters to a prefix.
    unique_name: Callable[[str], str]
    warn: Callable[[str], None]


class Generator(NamedTuple):
    """A subcommand of ``kubectl create``; ``usage`` is what follows the object's name."""

    build: Callable[[Request], Object]
    options: Mapping[str, Option]
    usage: str = ""
    takes_command: bool = False


def new_object(version: str, kind: str, name: str, **fields: Any) -> Object:
    """Return an object with these top-level fields."""
    obj = {"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields}
    if kind in _EMPTY_STATUS:
        obj["status"] = dict(_EMPTY_STATUS[kind])
    return obj


def non_empty(**fields: Any) -> Object:
    """Return the fields that Go's ``omitempty`` keeps."""
    return {name: value for name, value in fields.items() if value}


def require(args: Arguments, *flags: str) -> None:
    """Raise UsageError unless all of these flags have a value."""
    if missing := [f'"{flag}"' for flag in flags if not args.text(flag)]:
        raise UsageError(f"required flag(s) {', '.join(missing)} not set")


def parse_port(text: str) -> int:
    """Return a port number; raise UsageError."""
    if not text.isdecimal() or len(text) > 5 or not 0 < int(text) < 65536:
        raise UsageError(f'invalid port "{text}": must be between 1 and 65535')
    return int(text)


def number_or_text(text: str) -> int | str:
    """Return the value of an IntOrString field, such as a port's number or name."""
    return int(text) if text.isdecimal() and len(text) < 10 else text


def parse_pairs(texts: Sequence[str], problem: str = "unexpected label spec: {}") -> dict[str, str]:
    """Return the mapping of ``KEY=VALUE`` words; ``problem`` is the error for another word."""
    pairs = {}
    for text in texts:
        key, equals, value = text.partition("=")
        if not equals or not key:
            raise UsageError(problem.format(text))
        pairs[key] = value
    return pairs
