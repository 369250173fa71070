"""Reads and writes an input log as JSON; docs/status.md describes the format.

A log can come from anyone, so reading checks every field and limit.
"""

from __future__ import annotations

import binascii
import json
import re
import zlib
from typing import Any, Final

from podwire.apps.browser.core.input_log import (
    LINES,
    MAX_DURATION_MS,
    MAX_INPUTS,
    MAX_TERMINALS,
    MAX_TEXT_CHARS,
    WITH_TEXT,
    Digest,
    Input,
    InputLog,
    Kind,
    Moment,
    Origin,
)
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text import base64url

FORMAT: Final = "podwire-session"
VERSION: Final = 1
# The JSON of the longest log, if each character of its texts needs an escape sequence.
MAX_BYTES: Final = 16 * 1024 * 1024
# In the fragment of a link, this precedes the compressed log.
LINK_MARK: Final = "?session="
_ORIGIN_FIELDS: Final = {
    "lesson": "lesson",
    "lessonHash": "lesson_hash",
    "network": "network",
    "podwire": "podwire",
    "python": "python",
}
_TYPE_NAMES: Final = {
    bool: "true or false",
    str: "a string",
    int: "an integer",
    list: "a list",
    dict: "an object",
}
# They would let a line look different from what the shell reads.  The editor accepts none.
_CONTROL_CHARACTER: Final = re.compile(r"[\x00-\x08\n-\x1f\x7f-\x9f]")
_DIGEST: Final = re.compile(r"([0-9]{1,15}):([0-9a-f]{1,8})")


def log_to_json(log: InputLog) -> dict[str, Any]:
    """Return the document of a log."""
    origin = {key: getattr(log.origin, name) for key, name in _ORIGIN_FIELDS.items()}
    origin["systemPods"] = log.origin.system_pods
    origin["enforcing"] = log.origin.is_enforcing
    return {
        "format": FORMAT,
        "version": VERSION,
        **{key: value for key, value in origin.items() if value},
        "seed": log.origin.seed,
        "inputs": [input_to_json(each) for each in log.inputs],
        "end": moment_to_json(log.end),
    }


def input_to_json(entry: Input) -> dict[str, Any]:
    """Return an item of ``inputs``."""
    fields: dict[str, Any] = {"type": entry.kind.value}
    if entry.kind in WITH_TEXT:
        fields["text"] = entry.text
    if entry.terminal:
        fields["terminal"] = entry.terminal
    return {**fields, **moment_to_json(entry.moment)}


def moment_to_json(moment: Moment) -> dict[str, Any]:
    """Return the fields ``at`` and ``output``."""
    return {"at": moment.at_ms, "output": f"{moment.output.chars}:{moment.output.checksum:x}"}


def parse_log(data: bytes) -> InputLog:
    """Return the log in a file, which may also contain a link; raises UsageError."""
    if len(data) > MAX_BYTES:
        raise UsageError(f"not a saved session: it has more than {MAX_BYTES} bytes")
    # A link may be in each encoding that ``json.loads`` accepts.
    text = data.decode(json.detect_encoding(data), "replace")
    if re.match(r"\s*https?://", text):
        # A mail program may have wrapped the link.
        data = _inflate("".join(text.split()).partition(LINK_MARK)[2].encode())
    try:
        document = json.loads(data)
    except (ValueError, RecursionError) as error:
        raise UsageError(f"not a saved session, or an incomplete one: {error}") from None
    return log_from_json(document)


def _inflate(encoded: bytes) -> bytes:
    inflater = zlib.decompressobj()
    try:
        data = inflater.decompress(base64url.decode(encoded), MAX_BYTES)
    except binascii.Error, zlib.error:
        data = b""
    if not inflater.eof:
        raise UsageError("the link is incomplete or damaged; copy all of it, or use a saved file")
    return data


def log_from_json(document: object) -> InputLog:
    """Return the log in a document; raises UsageError with the place of a mistake."""
    if not isinstance(document, dict) or document.get("format") != FORMAT:
        raise UsageError(f'not a saved session: it lacks "format": "{FORMAT}"')
    version = _field(document, "version", int, "")
    if version != VERSION:
        raise UsageError(
            f"the session has format version {version}, but this Podwire reads version {VERSION}; "
            "open it with the release that saved it"
        )
    known = {"format", "version", "seed", "systemPods", "enforcing", "inputs", "end"}
    _check_keys(document, {*known, *_ORIGIN_FIELDS}, "")
    texts = {name: _field(document, key, str, "", "") for key, name in _ORIGIN_FIELDS.items()}
    system_pods = _field(document, "systemPods", bool, "", default=False)
    origin = Origin(
        seed=_field(document, "seed", int, ""),
        system_pods=system_pods,
        is_enforcing=_field(document, "enforcing", bool, "", default=False),
        **texts,
    )
    if bool(origin.lesson) == bool(origin.network):
        raise UsageError("a session must have either the field lesson or the field network")
    if origin.lesson and system_pods:
        raise UsageError("systemPods: only a playground has this field; a lesson has its cluster")
    inputs = _read_inputs(_field(document, "inputs", list, ""))
    fields = _field(document, "end", dict, "")
    _check_keys(fields, {"at", "output"}, "end.")
    end = _read_moment(fields, "end.", inputs[-1].moment.at_ms if inputs else 0)
    return InputLog(origin, inputs, end)


def _read_inputs(items: list[object]) -> tuple[Input, ...]:
    if len(items) > MAX_INPUTS:
        raise UsageError(f"inputs: a session has at most {MAX_INPUTS}, not {len(items)}")
    inputs: list[Input] = []
    for index, item in enumerate(items):
        if not isinstance(item, dict):
            raise UsageError(f"inputs[{index}]: expected an object")
        earliest_ms = inputs[-1].moment.at_ms if inputs else 1
        inputs.append(_read_input(item, f"inputs[{index}].", earliest_ms))
    if sum(len(each.text) for each in inputs) > MAX_TEXT_CHARS:
        raise UsageError(f"inputs: their texts have more than {MAX_TEXT_CHARS} characters")
    return tuple(inputs)


def _read_input(fields: dict[str, Any], place: str, earliest_ms: int) -> Input:
    name = _field(fields, "type", str, place)
    try:
        kind = Kind(name)
    except ValueError:
        raise UsageError(f"{place}type: expected one of {', '.join(Kind)}, got {name!r}") from None
    known = {"type", "terminal", "at", "output"}
    _check_keys(fields, known | {"text"} if kind in WITH_TEXT else known, place)
    text = _field(fields, "text", str, place) if kind in WITH_TEXT else ""
    if kind in LINES and (found := _CONTROL_CHARACTER.search(text)):
        raise UsageError(f"{place}text: a line cannot contain the character {found[0]!r}")
    terminal = _field(fields, "terminal", int, place, 0)
    if not 0 <= terminal < MAX_TERMINALS:
        raise UsageError(f"{place}terminal: expected 0 to {MAX_TERMINALS - 1}, got {terminal}")
    return Input(kind, text, terminal, _read_moment(fields, place, earliest_ms))


def _read_moment(fields: dict[str, Any], place: str, earliest_ms: int) -> Moment:
    at_ms = _field(fields, "at", int, place)
    if not earliest_ms <= at_ms <= MAX_DURATION_MS:
        raise UsageError(f"{place}at: expected {earliest_ms} to {MAX_DURATION_MS}, got {at_ms}")
    digest = _DIGEST.fullmatch(_field(fields, "output", str, place))
    if digest is None:
        raise UsageError(f'{place}output: expected a length and a checksum, such as "15:9ae0daaf"')
    return Moment(at_ms, Digest(int(digest[1]), int(digest[2], 16)))


def _field[T](
    fields: dict[str, Any], key: str, kind: type[T], place: str, default: T | None = None
) -> T:
    value = fields.get(key, default)
    if not isinstance(value, kind) or (isinstance(value, bool) and kind is not bool):
        problem = f"expected {_TYPE_NAMES[kind]}" if key in fields else "missing"
        raise UsageError(f"{place}{key}: {problem}")
    return value


def _check_keys(fields: dict[str, Any], known: set[str], place: str) -> None:
    if unknown := sorted(fields.keys() - known):
        raise UsageError(f"unknown field {place + unknown[0]!r}")
