"""Decoding with the schema: wrong types fail, unknown and duplicate fields are reported.

The API server's decoder is Go's encoding/json into typed structs plus a strict pass
(sigs.k8s.io/json); messages are theirs.
"""

from __future__ import annotations

import base64
import binascii
import functools
import json
import math
import re
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import fast_json
from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.gotext import json_error, quote
from podwire.emulator.kube.apimachinery.objects import parse_json
from podwire.emulator.kube.apimachinery.quantity import canonical
from podwire.emulator.kube.apimachinery.release import DISABLED_FIELDS
from podwire.emulator.kube.apimachinery.shapes import (
    EXACT,
    SCALARS,
    Shapes,
    TypeShape,
    go_type,
    zero,
)
from podwire.emulator.kube.apimachinery.times import parse_rfc3339

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.emulator.kube.apimachinery.objects import Object

# The real strict decoder stops after 100 findings (json.UnmarshalStrict).
MAX_STRICT_ERRORS: Final = 100
# Values of one document.  A parser holds the interpreter for some 30 ms to read so many, and all
# threads wait.  The largest definitions of custom resources have 40,000; upstream has no limit.
MAX_VALUES: Final = 100_000
# The limits of the cache of valid pod specs, which helps because a workload's pods have equal ones.
MAX_KNOWN_SPECS: Final = 16
MAX_KNOWN_SPEC_BYTES: Final = 8 * 1024
# The size of the cache of valid timestamps: those of the last seconds occur in many writes.
MAX_KNOWN_TIMES: Final = 256
_CLOCK: Final = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d"
_ZONE: Final = r"(Z|[+-]\d\d:\d\d)"
# Go's layout and its pattern, for Time and MicroTime.
_TIMES: Final = {
    "t": ("2006-01-02T15:04:05Z07:00", re.compile(rf"{_CLOCK}(\.\d{{1,30}})?{_ZONE}")),
    "T": ("2006-01-02T15:04:05.000000Z07:00", re.compile(rf"{_CLOCK}\.\d{{6}}{_ZONE}")),
}
_POD_SPEC: Final = "@core.v1.PodSpec"
# The type of a field's integers; that of an IntOrString has 32 bits.
_INTEGERS: Final = {"i": ("i", 1 << 31), "I": ("I", 1 << 63), "o": ("i", 1 << 31)}
_NOT_BASE64: Final = re.compile(r"[^A-Za-z0-9+/=]")
_JSON_NAMES = ((bool, "bool"), (str, "string"), (dict, "object"), (list, "array"))


class DecodeError(UsageError):
    """A body that does not decode into its kind."""


class _Pairs(dict[str, Any]):
    """A dict that remembers which of its keys came twice."""

    __slots__ = ("repeated",)
    repeated: tuple[str, ...]


def _pairs(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    plain = dict(pairs)
    if len(plain) == len(pairs):
        return plain
    found = _Pairs(plain)
    seen: dict[str, int] = {}
    for key, _ in pairs:
        seen[key] = seen.get(key, 0) + 1
    found.repeated = tuple(k for k, n in seen.items() if n > 1)
    return found


def _no_constant(text: str) -> Any:
    raise ValueError(f"invalid character {text[0]!r} looking for beginning of value")


def _finite(text: str) -> float:
    number = float(text)
    if math.isinf(number):
        raise ValueError(f"json: cannot unmarshal number {text} into Go value of type float64")
    return number


def check_values(data: bytes) -> None:
    """Raise DecodeError if a JSON document has more than MAX_VALUES values; takes a few ms."""
    if len(data) < MAX_VALUES or _values(data) <= MAX_VALUES:
        return
    # Strings may have commas and brackets, too.
    plain = data.replace(b"\\\\", b"").replace(b'\\"', b"")
    strings = plain.count(b'"') // 2
    # Each value has one key at most.
    if strings > 2 * MAX_VALUES or _values(b"".join(plain.split(b'"')[::2])) > MAX_VALUES:
        raise DecodeError(f"more than {MAX_VALUES} values in one object")


def _values(text: bytes) -> int:
    """The number of values in JSON without strings, where an empty list or object counts twice."""
    return 1 + text.count(b",") + text.count(b"[") + text.count(b"{")


def load_json(data: bytes) -> Any:
    """Parse JSON, remembering duplicate keys for ``check``; DecodeError for anything else."""
    check_values(data)
    value = _as_written(data)
    try:
        return _parse(data, _pairs) if value is None else value
    except (ValueError, RecursionError) as error:
        raise DecodeError(
            f"couldn't get version/kind; json parse error: {json_error(error)}"
        ) from None


def load_patch(data: bytes) -> Any:
    """Parse a patch, of whose duplicate keys the last one counts; DecodeError."""
    check_values(data)
    try:
        return parse_json(data, _parse)
    except (ValueError, RecursionError) as error:
        raise DecodeError(json_error(error)) from None


def _as_written(data: bytes) -> Any:
    """Parse a document with the fast decoder; return None if the result may be inexact.

    A value that encodes to the same bytes had no duplicate key, and no number was rounded.
    """
    try:
        value = fast_json.loads(data)
        return value if fast_json.dumps(value) == data.rstrip(b"\n") else None
    except ValueError, TypeError:
        return None


def _parse(data: bytes, pairs: Callable[[list[tuple[str, Any]]], Any] | None = None) -> Any:
    """Parse with Python's decoder, which takes lone surrogates, large integers, deep nesting."""
    return json.loads(
        data, object_pairs_hook=pairs, parse_constant=_no_constant, parse_float=_finite
    )


def check(
    obj: Object, type_name: str, shapes: Shapes, *, strict: bool, dropped: list[str] | None = None
) -> list[str]:
    """Check ``obj`` against its type; return strict findings (empty unless ``strict``).

    Raises DecodeError for a value of the wrong JSON type.  ``obj`` is changed in place as decoding
    into Go structs does: unknown fields are lost, nulls in lists and maps become zero values.  Of
    an object without a type only the metadata is known.  Fields of disabled features are lost as
    well; ``dropped`` gets a warning for each.
    """
    walker = _Walker(shapes, strict, [] if dropped is None else dropped)
    shape = shapes.type(type_name)
    if shape is not None:
        walker.struct(obj, shape, "", "")
        return walker.findings
    meta, meta_shape = obj.get("metadata"), shapes.type("meta.v1.ObjectMeta")
    if meta is not None and meta_shape is not None:
        if not isinstance(meta, dict):
            raise DecodeError(
                f"json: cannot unmarshal {json_name(meta)} into Go struct field .metadata of type "
                "v1.ObjectMeta"
            )
        walker.struct(meta, meta_shape, "metadata.", "")
    return walker.findings


class _Walker:
    __slots__ = ("_dropped", "_shapes", "_strict", "findings")

    def __init__(self, shapes: Shapes, strict: bool, dropped: list[str]) -> None:
        self._dropped = dropped
        self._shapes = shapes
        self._strict = strict
        self.findings: list[str] = []

    def _report(self, text: str) -> None:
        if self._strict and len(self.findings) < MAX_STRICT_ERRORS:
            self.findings.append(text)

    def struct(self, obj: Object, shape: TypeShape, path: str, stack: str) -> None:
        if isinstance(obj, _Pairs):
            for key in obj.repeated:
                self._report(f"duplicate field {quote(path + key)}")
        unknown: list[str] = []
        exact, codes = shape.exact, shape.codes
        for key, value in obj.items():
            if type(value) is exact.get(key):
                continue
            if key not in exact:
                unknown.append(key)
                if key not in codes:
                    self._report(f"unknown field {quote(path + key)}")
                elif value is not None and len(self._dropped) < MAX_STRICT_ERRORS:
                    self._dropped.append(
                        f"{path}{key} is not emulated and was dropped, as Kubernetes does unless "
                        f"the feature gate {DISABLED_FIELDS[shape.name][key]} is enabled"
                    )
            elif value is not None:
                code = codes[key]
                if code in _TIMES and type(value) is str:
                    _check_time(value, code)
                elif code[0] == "@" and type(value) is dict and code != _POD_SPEC:
                    inner = self._shapes.type(code[1:])
                    if inner is not None:
                        self.struct(value, inner, f"{path}{key}.", f"{stack}{key}.")
                else:
                    self._value(value, code, path + key, stack + key, shape, obj, key)
        for key in unknown:
            del obj[key]

    def _value(
        self,
        value: Any,
        code: str,
        path: str,
        stack: str,
        owner: TypeShape,
        holder: Any,
        slot: Any,
    ) -> None:
        head = code[0]
        if head == "@":
            if not isinstance(value, dict):
                self._wrong(value, code, stack, owner)
            shape = self._shapes.type(code[1:])
            if code == _POD_SPEC and shape is not None:
                self._pod_spec(value, shape, path, stack)
            elif shape is not None:
                self.struct(value, shape, path + ".", stack + ".")
        elif head == "[":
            if not isinstance(value, list):
                self._wrong(value, code, stack, owner)
            inner = self._shapes.type(code[2:]) if code[1] == "@" else None
            for i, item in enumerate(value):
                if item is None:
                    value[i] = zero(code[1:])
                elif inner is not None and type(item) is dict:
                    self.struct(item, inner, f"{path}[{i}].", stack + ".")
                else:
                    self._value(item, code[1:], f"{path}[{i}]", stack, owner, value, i)
        elif head == "{":
            if not isinstance(value, dict):
                self._wrong(value, code, stack, owner)
            if isinstance(value, _Pairs):
                for key in value.repeated:
                    self._report(f"duplicate field {quote(f'{path}.{key}')}")
            exact = EXACT.get(code[1:])
            for key, item in value.items():
                if item is None:
                    value[key] = zero(code[1:])
                elif type(item) is not exact:
                    self._value(item, code[1:], f"{path}.{key}", stack, owner, value, key)
        else:
            self._scalar(value, code, stack, owner)
            if code == "q":
                try:
                    holder[slot] = canonical(str(value))
                except UsageError as error:
                    raise DecodeError(str(error)) from None

    def _pod_spec(self, spec: Object, shape: TypeShape, path: str, stack: str) -> None:
        known, text = self._shapes.known_specs, _text_of(spec)
        if text in known:
            return
        found = len(self.findings)
        self.struct(spec, shape, path + ".", stack + ".")
        is_right = self._strict and len(self.findings) == found and _text_of(spec) == text
        if is_right and 0 < len(text) <= MAX_KNOWN_SPEC_BYTES:
            if len(known) >= MAX_KNOWN_SPECS:
                known.clear()
            known.add(text)

    def _scalar(self, value: Any, code: str, stack: str, owner: TypeShape) -> None:
        allowed = SCALARS[code][1]
        if isinstance(value, bool) and bool not in allowed:
            self._wrong(value, code, stack, owner)
        if not isinstance(value, allowed):
            self._wrong(value, code, stack, owner)
        if code in _TIMES:
            _check_time(value, code)
        if code == "y":
            _check_base64(value)
        if code in _INTEGERS and isinstance(value, int):
            integer, bound = _INTEGERS[code]
            if not -bound <= value < bound:
                raise _cannot_unmarshal(f"number {value}", integer, stack, owner)

    def _wrong(self, value: Any, code: str, stack: str, owner: TypeShape) -> None:
        if code in ("t", "T") and not isinstance(value, str):
            raise DecodeError(
                f"json: cannot unmarshal {json_name(value)} into Go value of type string"
            )
        raise _cannot_unmarshal(json_name(value), code, stack, owner)


def _cannot_unmarshal(what: str, code: str, stack: str, owner: TypeShape) -> DecodeError:
    return DecodeError(
        f"json: cannot unmarshal {what} into Go struct field {owner.go_name}.{stack} of type "
        f"{go_type(code)}"
    )


def _text_of(value: Object) -> bytes:
    """Its JSON, empty if it has a duplicate key or what only Python's encoder takes."""
    try:
        return fast_json.dumps(value, option=fast_json.OPT_PASSTHROUGH_SUBCLASS)
    except TypeError:
        return b""


@functools.lru_cache(maxsize=MAX_KNOWN_TIMES)
def _check_time(text: str, code: str) -> None:
    layout, pattern = _TIMES[code]
    if not pattern.fullmatch(text) or parse_rfc3339(text) is None:
        raise DecodeError(f'parsing time {quote(text)} as "{layout}": cannot parse it')


def _check_base64(text: str) -> None:
    """Raise DecodeError for invalid Base64; like Go's decoder, skip only newlines."""
    plain = text.replace("\r", "").replace("\n", "")
    try:
        base64.b64decode(plain, validate=True)
    except binascii.Error, ValueError:
        wrong = _NOT_BASE64.search(plain)
        at = wrong.start() if wrong is not None else len(plain) // 4 * 4
        raise DecodeError(f"illegal base64 data at input byte {at}") from None


def json_name(value: Any) -> str:
    """What Go's decoder calls a value."""
    for kind, name in _JSON_NAMES:
        if isinstance(value, kind):
            return name
    return f"number {value}" if isinstance(value, float) else "number"
