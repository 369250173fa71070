"""The meaning of YAML's scalars in go-yaml 2, which kubectl uses.

That is YAML 1.1 without dates and numbers in base 60, and with the floats of YAML 1.2.
"""

from __future__ import annotations

import base64
import contextlib
import json
import math
import re
import struct
from typing import Any, Final

_WORDS: Final[dict[str, bool | float | None]] = {
    **dict.fromkeys(("", "~", "null", "Null", "NULL")),
    **dict.fromkeys(("y", "Y", "yes", "Yes", "YES", "on", "On", "ON"), True),
    **dict.fromkeys(("n", "N", "no", "No", "NO", "off", "Off", "OFF"), False),
    **dict.fromkeys(("true", "True", "TRUE"), True),
    **dict.fromkeys(("false", "False", "FALSE"), False),
    **dict.fromkeys((".nan", ".NaN", ".NAN"), math.nan),
    **dict.fromkeys((".inf", ".Inf", ".INF", "+.inf", "+.Inf", "+.INF"), math.inf),
    **dict.fromkeys(("-.inf", "-.Inf", "-.INF"), -math.inf),
}
_OCTAL: Final = re.compile(r"[-+]?0[0-7]+")
_INTEGER: Final = re.compile(r"[-+]?(0[bB][01]+|0[oO][0-7]+|0[xX][0-9a-fA-F]+|[1-9][0-9]{0,19})")
_FLOAT: Final = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")
_INT64: Final = 2**63
_TAG_PREFIX: Final = "tag:yaml.org,2002:"
_TYPES_OF_TAGS: Final[dict[str, tuple[type, ...]]] = {
    "null": (type(None),),
    "bool": (bool,),
    "int": (int,),
    "float": (int, float),
}
# Go prints a float with an exponent outside this range of exponents.
_PLAIN_EXPONENTS: Final = range(-4, 6)
_FLOAT32_DIGITS: Final = 9


def plain_scalar(text: str) -> Any:
    """Return what a scalar without quotes or a tag stands for."""
    if text in _WORDS:
        return _WORDS[text]
    if text[0] not in "+-.0123456789":
        return text
    # Underscores may be anywhere in a number, unless it begins with its decimal point.
    digits = re.sub(r"(?<=\d)_(?=\d)", "", text) if text[0] == "." else text.replace("_", "")
    is_octal = _OCTAL.fullmatch(digits) is not None
    if is_octal or _INTEGER.fullmatch(digits):
        integer = int(digits, 8 if is_octal else 0)
        if -_INT64 <= integer < 2 * _INT64:
            return integer
    if _FLOAT.fullmatch(digits) and math.isfinite(number := float(digits)):
        return number
    return text


def tagged_scalar(tag: str, text: str) -> Any:
    """Return what a scalar with a tag stands for; raises ValueError if the two do not agree."""
    name = tag.removeprefix(_TAG_PREFIX) if tag.startswith(_TAG_PREFIX) else ""
    if name == "binary":
        with contextlib.suppress(ValueError):
            data = base64.b64decode(text.replace("\n", ""), validate=True)
            return data.decode("utf-8", "replace")
    elif name not in _TYPES_OF_TAGS:
        return text
    elif type(value := plain_scalar(text)) in _TYPES_OF_TAGS[name]:
        return value
    raise ValueError(f"the value is not a !!{name}; remove the tag")


def json_number(number: float) -> float:
    """Return a float as it arrives in JSON, where 1.0 is an integer; raises ValueError."""
    if not math.isfinite(number):
        raise ValueError("JSON has no infinite or undefined numbers; put the value in quotes")
    return int(number) if number.is_integer() and abs(number) < _INT64 else number


def json_key(key: Any) -> str:
    """Return the string that a key becomes in JSON; raises ValueError."""
    if isinstance(key, str):
        return key
    if isinstance(key, int):
        return json.dumps(key)
    if isinstance(key, float):
        return _float32_text(key)
    raise ValueError("a key must be a string")


def _float32_text(number: float) -> str:
    """Return the shortest text that identifies a number as a 32-bit float, in Go's format."""
    rounded = _float32(number)
    if not math.isfinite(rounded):
        return str(rounded).replace("inf", ".inf").replace("nan", ".nan")
    for decimals in range(_FLOAT32_DIGITS):
        text = f"{rounded:.{decimals}e}"
        if _float32(float(text)) == rounded:
            break
    exponent = int(text.partition("e")[2])
    if exponent in _PLAIN_EXPONENTS:
        return f"{float(text):.{max(decimals - exponent, 0)}f}"
    return text


def _float32(number: float) -> float:
    try:
        return float(struct.unpack("<f", struct.pack("<f", number))[0])
    except OverflowError:
        return math.copysign(math.inf, number)
