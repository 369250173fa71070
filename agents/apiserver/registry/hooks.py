"""Per-kind steps of a write that need storage or server state.

Pure per-kind logic belongs in the kind's ``Strategy``.  See ``service_hooks.py`` and
``crd_hooks.py`` for the implementations.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from podwire.agents.apiserver.storage.store import Written
    from podwire.emulator.kube.apimachinery.lifecycle import InvalidObjectError
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.resources import ResourceType
    from podwire.emulator.kube.apimachinery.status import StatusError


class Allocation(Protocol):
    """Values that are reserved for one write; exactly one of the methods is called."""

    def keep(self) -> None:
        """Commit, after a successful write."""

    def undo(self) -> None:
        """Roll back, after a failed write or a dry run."""


class Hooks:
    """The default hooks, which do nothing."""

    def check_create(self, resource: ResourceType) -> None:
        """Raise StatusError if the resource accepts no new objects."""

    def validation_error(self, error: InvalidObjectError, *, dry_run: bool) -> StatusError:
        """Return the error to report for an invalid object."""
        return error

    def validate(self, new: Object, old: Object | None) -> None:
        """Raise StatusError if a valid object conflicts with stored ones."""

    async def provide_namespace(self, namespace: str, *, dry_run: bool) -> bool:
        """Create the namespace of a new object on demand; return whether it was missing."""
        return False

    async def before_create(self, obj: Object, namespace: str) -> None:
        """Prepare storage for an admitted object; skipped in a dry run."""

    def reserve(
        self, new: Object, old: Object | None, dry_run: list[str] | None
    ) -> Allocation | None:
        """Allocate values and set them in ``new``; ``dry_run`` collects a dry run's warnings."""
        return None

    async def create_together(self, key: bytes, value: bytes, obj: Object) -> Written | None:
        """Store an object in one transaction with its dependents; None leaves it to the caller."""
        return None

    async def after_update(self, old: Object, new: Object) -> None:
        """React to a stored update."""

    async def before_remove(self, old: Object) -> Object | None:
        """Return the object to store instead if it cannot be removed yet."""
        return None

    async def after_remove(self, old: Object) -> None:
        """React to a removal."""


class HookTable:
    """The hooks of all resources."""

    def __init__(self) -> None:
        # By ``ResourceType.directory``, which all versions of a resource share.
        self.by_directory: dict[str, Hooks] = {}
        self.custom_resources = self._default = Hooks()

    def of(self, resource: ResourceType) -> Hooks:
        """Return the hooks of a resource."""
        is_custom = resource.group and not resource.schema
        fallback = self.custom_resources if is_custom else self._default
        return self.by_directory.get(resource.directory, fallback)
