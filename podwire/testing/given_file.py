"""The ``file`` argument of ``Cluster``: the path of a cluster file, or a mapping of its fields."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file

# JSON is YAML if these characters are escaped, and those beyond U+FFFF are not.
_NEEDS_ESCAPE: Final = re.compile(r"[\x7f-\uffff]")
# ``network: calico`` is short for ``network: {type: calico}``.
_SHORT_FORMS: Final = {"network": "type", "zones": "count", "topology": "shape"}


class GivenFile(NamedTuple):
    """A cluster file's ``path``, or the ``inline`` text of a mapping; neither without a file."""

    path: str | None = None
    inline: str | None = None

    @classmethod
    def of(cls, file: object) -> GivenFile:
        """Interpret the argument; raises UsageError.  Later changes of a mapping have no effect."""
        if file is None:
            return cls()
        if isinstance(file, str | os.PathLike):
            return cls(path=os.fspath(file))
        if not isinstance(file, Mapping):
            raise UsageError(
                "file: expected the path of a cluster file or a mapping of its fields, "
                f"got {file!r}"
            )
        text = json.dumps(_plain(file, ""), ensure_ascii=False)
        return cls(inline=_NEEDS_ESCAPE.sub(lambda found: f"\\u{ord(found[0]):04x}", text))

    def read(self) -> str | None:
        """Return the text; raises UsageError."""
        return self.inline if self.path is None else read_text_file(self.path)

    def fields(self) -> dict[str, Any]:
        """Return the fields, not yet validated."""
        if self.path is None:
            return dict(json.loads(self.inline or "{}"))
        from podwire.emulator.base.files.yamltext import load_yaml

        try:
            documents = load_yaml(read_text_file(self.path))
        except UsageError:
            return {}  # starting the cluster reports the error
        return next((each for each in documents if isinstance(each, dict)), {})


def merge_fields(base: Mapping[str, Any], overrides: Mapping[str, Any]) -> dict[str, Any]:
    """Merge two cluster files at every depth; a list is replaced as a whole."""
    return _merged(_long_form(base), _long_form(overrides))


def _long_form(fields: Mapping[str, Any]) -> dict[str, Any]:
    expanded = dict(fields)
    for name, main_field in _SHORT_FORMS.items():
        if isinstance(fields.get(name), str | int):
            expanded[name] = {main_field: fields[name]}
    return expanded


def _merged(base: Mapping[str, Any], overrides: Mapping[str, Any]) -> dict[str, Any]:
    merged = {**base, **overrides}
    for name, value in overrides.items():
        if isinstance(value, Mapping) and isinstance(base.get(name), Mapping):
            merged[name] = _merged(base[name], value)
    return merged


def _plain(value: object, field: str) -> object:
    """Convert a field's value to the types of JSON; raises UsageError."""
    if isinstance(value, Mapping):
        prefix = f"{field}." if field else ""
        return {str(name): _plain(each, f"{prefix}{name}") for name, each in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(each, f"{field}[{index}]") for index, each in enumerate(value)]
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    if value is None or isinstance(value, str | int | float):
        return value
    raise UsageError(
        f"{field}: expected a string, number, boolean, list or mapping, as in a cluster file, "
        f"got {value!r}"
    )
