"""Errors of the Calico datastore (pure), with the texts of libcalico-go.

Source: projectcalico/calico libcalico-go/lib/errors/errors.go.
"""

from __future__ import annotations

from typing import NamedTuple

from podwire.emulator.base.errors import PodwireError, UsageError


class DatastoreError(PodwireError):
    """An operation on the datastore failed."""


class DoesNotExistError(DatastoreError):
    """Read, update or delete of a key that does not exist."""

    def __init__(self, identifier: str, cause: str = "key not found") -> None:
        super().__init__(f"resource does not exist: {identifier} with error: {cause}")
        self.cause = cause


class AlreadyExistsError(DatastoreError):
    """Create of a key that exists."""

    def __init__(self, identifier: str, cause: str = "") -> None:
        super().__init__(f"resource already exists: {identifier}")
        self.cause = cause


class UpdateConflictError(DatastoreError):
    """The key has changed since it was read; read it again and retry."""

    def __init__(self, identifier: str, cause: str = "") -> None:
        super().__init__(f"update conflict: {identifier}")
        self.cause = cause


class ParsingError(DatastoreError):
    """A stored value that does not parse as what its key names."""

    def __init__(self, key: str, value: str, cause: str) -> None:
        super().__init__(f"failed to parse datastore entry key={key}; value={value}: {cause}")


class ErroredField(NamedTuple):
    """One field that failed validation; ``value`` None is not printed."""

    name: str
    reason: str = ""
    value: object = None

    def __str__(self) -> str:
        text = self.name if self.value is None else f"{self.name} = '{_go_text(self.value)}'"
        return f"{text} ({self.reason})" if self.reason else text


class ValidationError(UsageError):
    """A resource with invalid fields."""

    def __init__(self, *fields: ErroredField) -> None:
        if len(fields) == 1:
            text = f"error with field {fields[0]}"
        else:
            text = "error with the following fields:\n" + "".join(f"-  {each}\n" for each in fields)
        super().__init__(text)
        self.fields = fields


def _go_text(value: object) -> str:
    """A value as Go's %v prints it."""
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, (list, tuple)):
        return "[" + " ".join(_go_text(each) for each in value) + "]"
    return str(value)


class CniError(PodwireError):
    """The CNI plugin failed; ``str()`` is what the kubelet shows in FailedCreatePodSandBox."""
