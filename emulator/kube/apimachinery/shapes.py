"""The shapes of Kubernetes' types: which fields exist, of which type, and how lists merge.

A compact form of the OpenAPI definitions, made at build time.  Each type is a dict:

- ``f``  ``{field: code}``.  A code is one letter of ``SCALARS``, ``[code`` for a list, ``{code``
  for a map and ``@Type`` for a struct.
- ``p``  ``{field: [patch strategies, merge key]}``
- ``l``  ``{field: [list type, keys]}``
- ``d``  ``{field: default}``, for the fields that are keys of lists
- ``m``  the fields that are atomic maps
- ``k``  the fields that Go writes even if they are empty
- ``e``  the fields that Go omits if they are empty, zero or false
- ``n``  the fields of a custom resource that are nullable or have a default, or whose values do
- ``a``  whether the struct is atomic
- ``o``  whether it is open, which means that it keeps unknown fields
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.release import DISABLED_FIELDS

# letter: (Go's name of the type, the JSON types that decode into it)
SCALARS: Final[dict[str, tuple[str, tuple[type, ...]]]] = {
    "s": ("string", (str,)),
    "i": ("int32", (int,)),
    "I": ("int64", (int,)),
    "b": ("bool", (bool,)),
    "n": ("float64", (int, float)),
    "t": ("Time", (str,)),
    "T": ("MicroTime", (str,)),
    "y": ("[]uint8", (str,)),
    "o": ("intstr.IntOrString", (str, int)),
    "q": ("resource.Quantity", (str, int, float)),
    "x": ("object", (dict, list, str, int, float, bool)),
}

# The fast path of strict.py: most values are strings or booleans, whose type is their only check.
EXACT: Final[dict[str, type]] = {"s": str, "b": bool}
_ZEROS: Final[dict[str, Any]] = {
    "s": "", "i": 0, "I": 0, "b": False, "n": 0, "y": "", "o": 0, "q": "0",
}  # fmt: skip


class FieldShape(NamedTuple):
    """One field: its code and how patches and server-side apply treat it."""

    code: str
    strategies: tuple[str, ...] = ()
    merge_key: str = ""
    list_type: str = ""
    list_keys: tuple[str, ...] = ()
    atomic: bool = False
    is_always_written: bool = False
    omits_empty: bool = False
    takes_null: bool = False

    @property
    def struct(self) -> str:
        """The struct behind the field or behind its elements, "" where there is none."""
        code = self.code.lstrip("[{")
        return code[1:] if code.startswith("@") else ""

    def as_written(self, value: Any) -> Any:
        """The field's value as Go writes it; None if it is absent."""
        if value is None:
            return zero(self.code) if self.is_always_written else None
        return None if self.omits_empty and not value else value


class TypeShape:
    """One struct."""

    __slots__ = (
        "_cache", "_data", "always_written", "atomic", "codes", "exact", "field_types", "is_open",
        "key_defaults", "name",
    )  # fmt: skip

    def __init__(self, name: str, data: dict[str, Any]) -> None:
        self.name = name
        self.atomic = bool(data.get("a"))
        self.is_open = bool(data.get("o"))
        self.always_written: tuple[str, ...] = tuple(data.get("k", ()))
        self.key_defaults: dict[str, Any] = data.get("d", {})
        # The cache of patch/fieldtypes.py.
        self.field_types: dict[str, Any] = {}
        self._data = data
        self._cache: dict[str, FieldShape] = {}
        self.codes: dict[str, str] = data["f"]
        # By field, the Python type that makes a value valid without further checks, or None.
        self.exact = {field: EXACT.get(code) for field, code in self.codes.items()}
        for field in DISABLED_FIELDS.get(name, ()):
            self.exact.pop(field, None)

    def __contains__(self, field: str) -> bool:
        return field in self._data["f"]

    def field(self, name: str) -> FieldShape | None:
        """The field's shape, None if the type has no such field."""
        found = self._cache.get(name)
        if found is None:
            code = self._data["f"].get(name)
            if code is None:
                return None
            strategies, key = self._data.get("p", {}).get(name, ("", ""))
            list_type, keys = self._data.get("l", {}).get(name, ("", ()))
            found = self._cache[name] = FieldShape(
                code,
                tuple(strategies.split(",")) if strategies else (),
                key,
                list_type,
                tuple(keys),
                name in self._data.get("m", ()),
                name in self.always_written,
                name in self._data.get("e", ()),
                name in self._data.get("n", ()),
            )
        return found

    @property
    def go_name(self) -> str:
        """The struct's own name: ``PodSpec``."""
        return self.name.rsplit(".", 1)[-1]


class Shapes:
    """All types by their short name: ``core.v1.Pod``, ``meta.v1.ObjectMeta``."""

    def __init__(self, types: dict[str, dict[str, Any]]) -> None:
        self._data = types
        self._types: dict[str, TypeShape] = {}
        # JSON of pods' specs that fulfil their type (strict.py).
        self.known_specs: set[bytes] = set()

    def extended(self, types: dict[str, dict[str, Any]]) -> Shapes:
        """These types and others."""
        return Shapes({**self._data, **types})

    def define(self, name: str, data: dict[str, Any]) -> None:
        """Add a type."""
        self._data[name] = data

    def type(self, name: str) -> TypeShape | None:
        """The type, None for unknown names (free-form objects)."""
        found = self._types.get(name)
        if found is None:
            data = self._data.get(name)
            if data is None:
                return None
            found = self._types[name] = TypeShape(name, data)
        return found


def zero(code: str) -> Any:
    """What Go's decoder makes of a null in a list or a map: the zero value of the element's type.

    None where null itself is a value, as in free-form objects.
    """
    if code[0] in "@{":
        return {}
    return [] if code[0] == "[" else _ZEROS.get(code)


def go_type(code: str) -> str:
    """How Go names a field's type in an unmarshal error."""
    if code.startswith("["):
        return "[]" + go_type(code[1:])
    if code.startswith("{"):
        return "map[string]" + go_type(code[1:])
    if code.startswith("@"):
        parts = code[1:].split(".")
        return f"{parts[-2]}.{parts[-1]}" if len(parts) > 1 else parts[-1]
    return SCALARS[code][0]
