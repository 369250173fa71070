"""Values as Go's fmt package prints them, for messages that must read like the real ones."""

from __future__ import annotations

import json
import re
from typing import Any, Final


def quote(text: str) -> str:
    """``%q``."""
    return json.dumps(text, ensure_ascii=False)


# What Python's decoder expects, and what Go's reports for an unexpected character.
_JSON_ERRORS: Final = (
    ("Expecting value", "looking for beginning of value"),
    ("Expecting property name", "looking for beginning of object key string"),
    ("Illegal trailing comma", "looking for beginning of object key string"),
    ("Expecting ':'", "after object key"),
    ("Extra data", "after top-level value"),
    ("Invalid control", "in string literal"),
    ("Invalid \\escape", "in string escape code"),
    ("Invalid \\u", "in \\u hexadecimal character escape"),
)


def json_error(error: Exception) -> str:
    """Return encoding/json's error message for invalid JSON."""
    if not isinstance(error, json.JSONDecodeError):
        return str(error)
    text, at = error.doc, error.pos
    if at >= len(text.rstrip()) or error.msg.startswith("Unterminated"):
        return "unexpected end of JSON input"
    why = next((wording for begin, wording in _JSON_ERRORS if error.msg.startswith(begin)), "")
    if why == "in string escape code":
        at += 1
    if not why:  # a comma is missing
        plain = re.sub(r'"(\\.|[^"\\])*"', "", text[:at])
        while (inner := re.sub(r"\[[^][{}]*\]|\{[^][{}]*\}", "", plain)) != plain:
            plain = inner
        is_list = plain.rfind("[") > plain.rfind("{")
        why = "after array element" if is_list else "after object key:value pair"
    return f"invalid character {text[at]!r} {why}"


def string_map(value: Any) -> str:
    """``%#v`` of a ``map[string]string``; Go prints maps sorted by key."""
    if not value:
        return "map[string]string(nil)" if value is None else "map[string]string{}"
    inner = ", ".join(f"{quote(k)}:{quote(str(value[k]))}" for k in sorted(value))
    return f"map[string]string{{{inner}}}"


def string_list(value: Any) -> str:
    """``%#v`` of a ``[]string``."""
    if value is None:
        return "[]string(nil)"
    return f"[]string{{{', '.join(quote(str(v)) for v in value)}}}"


def label_selector(value: Any) -> str:
    """``%#v`` of a ``v1.LabelSelector``."""
    selector = value if isinstance(value, dict) else {}
    expressions = selector.get("matchExpressions")
    if expressions:
        inner = ", ".join(
            f"v1.LabelSelectorRequirement{{Key:{quote(str(e.get('key', '')))}, "
            f"Operator:{quote(str(e.get('operator', '')))}, Values:{string_list(e.get('values'))}}}"
            for e in expressions
        )
        shown = f"[]v1.LabelSelectorRequirement{{{inner}}}"
    else:
        shown = "[]v1.LabelSelectorRequirement(nil)"
    labels = string_map(selector.get("matchLabels"))
    return f"v1.LabelSelector{{MatchLabels:{labels}, MatchExpressions:{shown}}}"
