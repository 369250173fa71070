"""Resource quantities, and counts that may be percentages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.quantity import parse

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError

_ALL: Final = 100


def check_amounts(amounts: Any, field: str) -> list[FieldError]:
    """Every amount has to be a quantity of 0 or more."""
    out: list[FieldError] = []
    for name, text in (amounts or {}).items():
        try:
            if parse(text) < 0:
                out.append(fe.invalid(f"{field}[{name}]", text, fe.NEGATIVE))
        except UsageError as error:
            out.append(fe.invalid(f"{field}[{name}]", text, str(error)))
    return out


def count_or_share(value: Any) -> int | None:
    """The number of an int-or-percent, None for what is neither."""
    if isinstance(value, int):
        return value
    if isinstance(value, str) and value.endswith("%") and value[:-1].isdigit():
        return int(value[:-1])
    return None


def check_share(value: Any, field: str) -> list[FieldError]:
    """An int-or-percent that is no more than all."""
    if isinstance(value, str) and (count_or_share(value) or 0) > _ALL:
        return [fe.invalid(field, value, "must not be greater than 100%")]
    return []


def check_count_or_share(value: Any, field: str) -> list[FieldError]:
    """An int-or-percent of 0 or more."""
    number = count_or_share(value)
    if number is None:
        text = (
            "a valid percent string must be a numeric string followed by an ending '%' "
            "(e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')"
        )
        return [fe.invalid(field, value, text)]
    return [fe.invalid(field, value, fe.NEGATIVE)] if number < 0 else []
