"""The data of ConfigMaps and Secrets (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.names import config_key

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

# Sum of all values (MaxSecretSize).
MAX_DATA_BYTES: Final = 1024 * 1024


def validate_data(obj: Object) -> list[FieldError]:
    """Keys and size of a ConfigMap or Secret."""
    out: list[FieldError] = []
    total = 0
    for part in ("data", "binaryData"):
        for key, value in (obj.get(part) or {}).items():
            out += fe.checked(f"{part}[{key}]", key, config_key)
            total += len(str(value))
    if total > MAX_DATA_BYTES * 4 // 3:
        out.append(fe.too_long("data", MAX_DATA_BYTES))
    return out


def validate_data_update(new: Object, old: Object) -> list[FieldError]:
    """An immutable ConfigMap or Secret stays as it is."""
    if not old.get("immutable"):
        return []
    text = "field is immutable when `immutable` is set"
    out = [] if new.get("immutable") else [fe.forbidden("immutable", text)]
    out += [fe.forbidden(p, text) for p in ("data", "binaryData") if new.get(p) != old.get(p)]
    return out
