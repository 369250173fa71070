"""Translates the page's requests into the equivalent ``podwire`` command lines."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.commands import Command
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.fault_kinds import KINDS

if TYPE_CHECKING:
    from collections.abc import Sequence

MAX_TARGETS: Final = 1000
MAX_NAME_LENGTH: Final = 2048
# The minimum and maximum number of targets of each subcommand.
VERBS: Final = {
    **{
        name: (1, 2 if kind.has_sides else MAX_TARGETS)
        for name, kind in KINDS.items()
        if kind.label
    },
    "heal": (0, 2),
}


class ProbeRequest(NamedTuple):
    """The arguments of a trace."""

    source: str
    target: str
    udp: bool
    namespace: str
    version: int

    def arguments(self, cluster: str) -> list[str]:
        """Return the arguments of the equivalent command."""
        options = [*_options(cluster, self.namespace), *(["--udp"] if self.udp else [])]
        options += [f"-{self.version}"] if self.version else []
        return ["trace", *options, self.source, self.target]


def action_arguments(body: bytes, cluster: str) -> list[str]:
    """Return the arguments of the command that an action stands for; raises UsageError."""
    fields = _fields(body, ("verb", "targets", "only"))
    verb, targets = fields.get("verb"), fields.get("targets")
    if not isinstance(verb, str) or verb not in VERBS:
        raise UsageError(f"verb: expected one of {', '.join(VERBS)}, got {verb!r}")
    fewest, most = VERBS[verb]
    if not isinstance(targets, list) or not fewest <= len(targets) <= most:
        raise UsageError(f"targets: {verb} takes a list of {fewest} to {most} names")
    arguments = [verb, *_options(cluster), *(_name("targets", each) for each in targets)]
    if "only" not in fields:
        return arguments
    if verb != "heal":
        raise UsageError(f"only: applies to heal, not to {verb}")
    return [*arguments, "--only", _name("only", fields["only"])]


def probe_request(body: bytes) -> ProbeRequest:
    """Parse the request for a probe; raises UsageError."""
    fields = _fields(body, ProbeRequest._fields)
    udp, namespace = fields.get("udp", False), fields.get("namespace", "")
    if not isinstance(udp, bool):
        raise UsageError(f"udp: expected true or false, got {udp!r}")
    version = fields.get("version", 0)
    if type(version) is not int or version not in (0, 4, 6):
        raise UsageError(f"version: expected 4, 6, or 0 for the client's choice, got {version!r}")
    return ProbeRequest(
        _name("source", fields.get("source")),
        _name("target", fields.get("target")),
        udp,
        "default" if namespace == "" else _name("namespace", namespace),
        version,
    )


def command_line(arguments: Sequence[str]) -> str:
    """Return the command, quoted for a shell."""
    return str(Command("podwire", tuple(arguments)))


def _options(cluster: str, namespace: str = "default") -> list[str]:
    name = ["--name", cluster]
    return name if namespace == "default" else [*name, "-n", namespace]


def _fields(body: bytes, known: Sequence[str]) -> dict[str, Any]:
    try:
        fields = json.loads(body)
    except (ValueError, RecursionError) as error:
        raise UsageError(f"the request is not JSON: {error}") from None
    if not isinstance(fields, dict):
        raise UsageError(f"the request must be an object with the fields {', '.join(known)}")
    if unknown := sorted(fields.keys() - set(known)):
        raise UsageError(f"unknown field {unknown[0]!r} (known: {', '.join(known)})")
    return fields


def _name(field: str, value: object) -> str:
    """Return a name that the command cannot mistake for an option."""
    if not isinstance(value, str) or not value.isprintable() or value[:1] in ("", "-"):
        raise UsageError(f"{field}: expected a name, got {value!r}")
    if len(value) > MAX_NAME_LENGTH:
        raise UsageError(f"{field}: a name has at most {MAX_NAME_LENGTH} characters")
    return value
