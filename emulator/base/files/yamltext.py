"""Parses user-written YAML, with one-line errors that give the position and the cause."""

from __future__ import annotations

import re
from typing import Any, Final

import yaml

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.yaml_limits import LimitError
from podwire.emulator.base.files.yamlloader import (
    TAG_ERRORS,
    FastLoader,
    FastUniqueLoader,
    Loader,
    RepeatedKeyError,
    UniqueLoader,
    check_structure,
)

# Values of one file: a cluster of 1,000 nodes has about 10,000.
MAX_VALUES: Final = 100_000
# Characters that look like a space but are none in YAML; chats, word processors and web pages
# insert them.
_SPECIAL_SPACE: Final = re.compile("[\u00a0\u2000-\u200b\u202f\u205f\u3000]")


class YamlTooLargeError(UsageError):
    """A text exceeds a limit, although it may be valid YAML."""


def load_yaml(text: str, *, repeated_keys: bool = False) -> list[Any]:
    """Return all documents of the text, None for an empty one; JSON is YAML, too.

    The last value of a duplicate key in a mapping wins if ``repeated_keys`` are allowed.
    Raises UsageError that begins with the position: ``line 3, column 5: …``.
    """
    fast, loader = (FastLoader, Loader) if repeated_keys else (FastUniqueLoader, UniqueLoader)
    try:
        try:
            return _load(text, fast)
        except LimitError:
            raise
        except yaml.YAMLError:
            return _load(text, loader)  # its errors are more detailed
    except LimitError as error:
        raise YamlTooLargeError(_describe(error, text)) from None
    except yaml.YAMLError as error:
        raise UsageError(_describe(error, text)) from None
    except RecursionError:
        raise YamlTooLargeError("nested too deeply") from None
    except TAG_ERRORS as error:
        raise UsageError(f"invalid value for its YAML type: {error}; put it in quotes") from None


def repeated_key(text: str) -> str:
    """Return a message with the position of the first duplicate key, or "" if there is none."""
    try:
        _load(text, FastUniqueLoader)
    except RepeatedKeyError as error:
        return _describe(error, text)
    except (yaml.YAMLError, RecursionError, *TAG_ERRORS):
        pass  # load_yaml reports it
    return ""


def syntax_error(text: str) -> str:
    """Return where and why a text is not YAML, quoting what was found there; "" if it is YAML."""
    try:
        check_structure(text, MAX_VALUES, Loader)
    except LimitError:
        return ""
    except yaml.YAMLError as error:
        return _describe(error, text)
    return ""


def _load(text: str, loader: Any) -> list[Any]:
    check_structure(text, MAX_VALUES, loader)
    return list(yaml.load_all(text, loader))


def _describe(error: yaml.YAMLError, text: str) -> str:
    position = getattr(error, "position", None)
    problem = getattr(error, "problem", None) or " ".join(str(error).split())
    if isinstance(position, int):  # a character that no YAML may have
        line = text.count("\n", 0, position)
        column = position - (text.rfind("\n", 0, position) + 1)
        problem = problem.partition(' in "')[0]
    else:
        mark = getattr(error, "problem_mark", None)
        if mark is None:
            return problem
        line, column = mark.line, mark.column
    cause = "" if isinstance(error, LimitError) else likely_cause(text, line)
    return f"line {line + 1}, column {column + 1}: {problem}{cause}"


def likely_cause(text: str, last: int) -> str:
    """Return a hint if an error in line ``last`` (from 0) has a cause that is easy to miss."""
    lines = text.split("\n", last + 1)[: last + 1]
    line = lines[-1]
    if line.lstrip().startswith("```"):
        return "; this line is Markdown syntax, remove it"
    if "\t" in line[: len(line) - len(line.lstrip())]:
        return "; indent with spaces, not with tabs"
    for number, each in enumerate(lines, 1):
        if _SPECIAL_SPACE.search(each.partition(" #")[0]):
            return f"; line {number} has a no-break space, replace it with a regular space"
    return ""
