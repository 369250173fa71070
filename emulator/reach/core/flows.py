"""The single flows that a user asks about, or expects to be open or blocked."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.base.text.typos import similar

# Each is a trace, which takes up to half a second in a large cluster.
MAX_FLOWS: Final = 2000
_FIELDS: Final = ("namespace", "from", "to", "protocol", "expect")
_CHOICES: Final = {"protocol": ("tcp", "udp", "sctp"), "expect": ("open", "blocked")}
_EXAMPLE: Final = '- {from: deployment/web, to: "api:80", expect: open}'


class Question(NamedTuple):
    """A flow as ``podwire trace`` takes it; ``origin`` starts the error messages about it."""

    namespace: str
    source: str
    target: str
    protocol: str
    expected: str = ""
    origin: str = ""


def questions_of(flows: object, origin: str, namespace: str) -> list[Question]:
    """Validate the content of an expectations file; raises UsageError."""
    if not isinstance(flows, list | tuple) or not flows:
        raise UsageError(f"{origin}: expected a list of flows, each like: {_EXAMPLE}")
    if len(flows) > MAX_FLOWS:
        raise UsageError(f"{origin}: more than {MAX_FLOWS:,} flows; split them into several runs")
    return [_question(each, f"{origin}: flow {n}", namespace) for n, each in enumerate(flows, 1)]


def _question(flow: object, origin: str, namespace: str) -> Question:
    if not isinstance(flow, Mapping):
        raise UsageError(f"{origin}: expected a mapping like: {_EXAMPLE}")
    for name in flow:
        if name not in _FIELDS:
            meant = similar(str(name), _FIELDS)
            hint = f"did you mean {meant!r}?" if meant else f"the fields are {listed(_FIELDS)}"
            raise UsageError(f"{origin}: unknown field {name!r}; {hint}")
    fields = {"namespace": namespace, "protocol": "tcp", **flow}
    for name in _FIELDS:
        value = fields.get(name)
        if value in (None, ""):
            raise UsageError(f"{origin}: {name!r} is missing, as in: {_EXAMPLE}")
        if not isinstance(value, str):
            raise UsageError(f"{origin}: {name}: expected a string, got {value!r}; quote it")
        if name in _CHOICES:
            fields[name] = value.lower()
            if fields[name] not in _CHOICES[name]:
                choices = " or ".join(_CHOICES[name])
                raise UsageError(f"{origin}: {name}: expected {choices}, got {value!r}")
    return Question._make((*(fields[name] for name in _FIELDS), origin))
