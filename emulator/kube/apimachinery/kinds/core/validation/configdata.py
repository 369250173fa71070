"""The data of ConfigMaps and Secrets (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.names import byte_length, config_key

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

# Sum of all values (MaxSecretSize).
MAX_DATA_BYTES: Final = 1024 * 1024
# How upstream prints an empty field path.
_WHOLE_OBJECT: Final = "[]"


def validate_config_map_data(obj: Object) -> list[FieldError]:
    """Validate the keys and the size of a ConfigMap."""
    texts, encoded = obj.get("data") or {}, obj.get("binaryData") or {}
    out = _validate_keys(texts, "data") + _validate_keys(encoded, "binaryData")
    for key in texts:
        if key in encoded:
            out.append(fe.invalid(f"data[{key}]", key, "duplicate of key present in binaryData"))
    size = sum(map(byte_length, texts.values())) + sum(map(_decoded_length, encoded.values()))
    if size > MAX_DATA_BYTES:
        out.append(fe.too_long(_WHOLE_OBJECT, MAX_DATA_BYTES))
    return out


def validate_secret_data(obj: Object) -> list[FieldError]:
    """Validate the keys and the size of a Secret."""
    encoded = obj.get("data") or {}
    out = _validate_keys(encoded, "data")
    if sum(map(_decoded_length, encoded.values())) > MAX_DATA_BYTES:
        out.append(fe.too_long("data", MAX_DATA_BYTES))
    return out


def _validate_keys(values: Object, field: str) -> list[FieldError]:
    out: list[FieldError] = []
    for key in values:
        out += fe.checked(f"{field}[{key}]", key, config_key)
    return out


def _decoded_length(encoded: str) -> int:
    """Return the number of bytes in valid base64, which may have line breaks."""
    digits = len(encoded) - sum(map(encoded.count, "=\r\n"))
    return digits * 3 // 4


def validate_data_update(new: Object, old: Object) -> list[FieldError]:
    """An immutable ConfigMap or Secret stays as it is."""
    if not old.get("immutable"):
        return []
    text = "field is immutable when `immutable` is set"
    out = [] if new.get("immutable") else [fe.forbidden("immutable", text)]
    out += [fe.forbidden(p, text) for p in ("data", "binaryData") if new.get(p) != old.get(p)]
    return out
