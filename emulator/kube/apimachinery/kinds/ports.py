"""Ports and their protocols (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.names import port_name, port_number

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError

PROTOCOLS: Final = ("SCTP", "TCP", "UDP")


def validate_port(port: Any, field: str) -> list[FieldError]:
    """A port by its number or its name; one that is missing is 0."""
    if isinstance(port, str):
        return fe.checked(field, port, port_name)
    return fe.checked(field, port or 0, port_number)
