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
_CHOICES: Final = {"protocol": ("tcp", "udp", "sctp"), "expect": ("open", "blocked", "not-blocked")}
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
    """Return the flows in the content of an expectations file; raises UsageError."""
    if not isinstance(flows, list | tuple) or not flows:
        raise UsageError(f"{origin}: expected a list of flows, each like: {_EXAMPLE}")
    if len(flows) > MAX_FLOWS:
        raise UsageError(f"{origin}: more than {MAX_FLOWS:,} flows; split them into several runs")
    questions = []
    for number, flow in enumerate(flows, 1):
        questions.append(_question(flow, f"{origin}: flow {number}", namespace))
    return questions


def _question(flow: object, origin: str, namespace: str) -> Question:
    if not isinstance(flow, Mapping):
        raise UsageError(f"{origin}: expected a mapping like: {_EXAMPLE}")
    for name in flow:
        if name not in _FIELDS:
            meant = similar(str(name), _FIELDS)
            hint = f"did you mean {meant!r}?" if meant else f"the fields are {listed(_FIELDS)}"
            raise UsageError(f"{origin}: unknown field {name!r}; {hint}")
    fields = {"namespace": namespace, "protocol": "tcp", **flow}
    return Question(
        namespace=_field(fields, "namespace", origin),
        source=_field(fields, "from", origin),
        target=_field(fields, "to", origin),
        protocol=_field(fields, "protocol", origin),
        expected=_field(fields, "expect", origin),
        origin=origin,
    )


def _field(fields: Mapping[str, object], name: str, origin: str) -> str:
    """Return the validated value of a field; one of several choices is in lower case."""
    value = fields.get(name)
    if value in (None, ""):
        raise UsageError(f"{origin}: {name!r} is missing, as in: {_EXAMPLE}")
    if not isinstance(value, str):
        raise UsageError(f"{origin}: {name}: expected a string, got {value!r}; quote it")
    if name not in _CHOICES:
        return value
    if value.lower() not in _CHOICES[name]:
        choices = " or ".join(_CHOICES[name])
        raise UsageError(f"{origin}: {name}: expected {choices}, got {value!r}")
    return value.lower()
