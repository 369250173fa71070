"""orjson's interface, on the standard library's ``json``.

Like orjson, it reads only strict JSON.  Without ``OPT_PASSTHROUGH_SUBCLASS``, it also writes large
integers and keys that are not strings, as Podwire's fallback encoder does after orjson's error.
"""

from __future__ import annotations

import json
import math
import re
from typing import Any, Final

OPT_PASSTHROUGH_SUBCLASS: Final = 1
OPT_APPEND_NEWLINE: Final = 2
# orjson's limits.
MAX_READ_DEPTH: Final = 1024
MAX_WRITE_DEPTH: Final = 254
_INTEGERS: Final = range(-(2**63), 2**64)
# The strict decoder is slower, so it reads only texts with a very long number.  Turning all digits
# into zeros and searching the result is ten times as fast as a regular expression.
_DIGITS_TO_ZEROS: Final = bytes.maketrans(b"123456789", b"0" * 9)
_LONG_NUMBER: Final = b"0" * 19
_SURROGATE: Final = re.compile(r"\\u[dD][89a-fA-F]")
_NOT_A_BRACKET: Final = re.compile(r'"(?:[^"\\]++|\\.)*+"?|[^][{}"]++', re.DOTALL)


class JSONDecodeError(ValueError):
    """The input is not strict JSON."""


def _finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text} is not a finite number")
    return number


def _integer(text: str) -> float:
    return number if (number := int(text)) in _INTEGERS else _finite(text)


_decode: Final = json.JSONDecoder(parse_float=_finite, parse_constant=_finite).decode
_decode_strictly: Final = json.JSONDecoder(
    parse_float=_finite, parse_constant=_finite, parse_int=_integer
).decode
_encode: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode


def loads(data: bytes | str) -> Any:
    """Decode UTF-8 JSON; raises JSONDecodeError."""
    try:
        encoded = data.encode() if isinstance(data, str) else bytes(data)
        text = encoded.decode()
        if text.count("[") + text.count("{") > MAX_READ_DEPTH:
            _check_depth(text)
        has_long_number = _LONG_NUMBER in encoded.translate(_DIGITS_TO_ZEROS)
        value = (_decode_strictly if has_long_number else _decode)(text)
        if _SURROGATE.search(text):
            _encode(value).encode()  # fails for half of a pair
    except (ValueError, RecursionError) as error:
        raise JSONDecodeError(str(error)) from None
    return value


def _check_depth(text: str) -> None:
    depth = 0
    for bracket in _NOT_A_BRACKET.sub("", text):
        depth += 1 if bracket in "[{" else -1
        if depth > MAX_READ_DEPTH:
            raise ValueError("the document is nested too deeply")


def dumps(value: Any, option: int = 0) -> bytes:
    """Encode compact UTF-8 JSON; raises TypeError."""
    if option & OPT_PASSTHROUGH_SUBCLASS:
        _check_plain(value, 0)
    try:
        try:
            text = _encode(value)
        except ValueError:  # NaN and the infinities become null
            text = _encode(json.loads(json.dumps(value), parse_constant=lambda _: None))
        return (f"{text}\n" if option & OPT_APPEND_NEWLINE else text).encode()
    except (ValueError, RecursionError) as error:
        raise TypeError(str(error)) from None


def _check_plain(value: Any, depth: int) -> None:
    """Raise TypeError unless the value has only JSON's own types, within orjson's limits."""
    kind = type(value)
    if kind in (dict, list, tuple) and depth < MAX_WRITE_DEPTH:
        if kind is dict and any(type(key) is not str for key in value):
            raise TypeError("a key is not a string")
        for each in value.values() if kind is dict else value:
            _check_plain(each, depth + 1)
    elif kind not in (str, float, bool, type(None)) and (kind is not int or value not in _INTEGERS):
        raise TypeError(f"cannot write this {kind.__name__}")
