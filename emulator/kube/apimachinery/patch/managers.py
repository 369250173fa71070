"""The entries of ``metadata.managedFields``: one for each manager, operation and subresource."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.apimachinery.patch import fieldset

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.apimachinery.patch.fieldset import Fields

# Entries of updates in one object (DefaultMaxUpdateManagers); the oldest are merged into one.
MAX_UPDATERS: Final = 10
_ANCIENT: Final = "ancient-changes"


class Manager(NamedTuple):
    """The client of a write: its field manager, the operation and the API version."""

    name: str
    operation: str
    api_version: str
    subresource: str = ""

    def identity(self) -> Manager:
        """Return the key of its entry.  An applier has the same in all API versions."""
        return self._replace(api_version="") if self.operation == "Apply" else self

    def shown(self) -> str:
        """Return it as conflicts name it."""
        out = f'"{self.name}"'
        if self.subresource:
            out += f' with subresource "{self.subresource}"'
        return f"{out} using {self.api_version}" if self.operation == "Update" else out


# The entries by identity.  They are shared with stored objects, so they are replaced, not changed.
Managers = dict[Manager, dict[str, Any]]


def entry(manager: Manager, fields: Fields, time: str | None) -> Object:
    """Return the entry of a manager."""
    out: Object = {
        "manager": manager.name,
        "operation": manager.operation,
        "apiVersion": manager.api_version,
        "time": time,
        "fieldsType": "FieldsV1",
        "fieldsV1": fields,
        "subresource": manager.subresource,
    }
    return {key: value for key, value in out.items() if value}


def _manager_of(raw: Object) -> Manager:
    get = raw.get
    return Manager(
        get("manager", ""), get("operation", ""), get("apiVersion", ""), get("subresource", "")
    )


def stored(obj: Object | None) -> Managers:
    """Return the entries of a stored object that own something."""
    return {
        _manager_of(raw).identity(): raw
        for raw in items(obj, "metadata", "managedFields")
        if raw.get("fieldsV1") and isinstance(raw["fieldsV1"], dict)
    }


def sent(entries: list[Object]) -> Managers | None:
    """Return the entries that a client has written; None if one is invalid, which voids all."""
    out: Managers = {}
    for raw in entries:
        manager = _manager_of(raw)
        is_complete = manager.api_version and raw.get("fieldsType") == "FieldsV1"
        if not is_complete or manager.operation not in ("Apply", "Update"):
            return None
        try:
            fields = fieldset.canonical(raw.get("fieldsV1", {}))
        except ValueError:
            return None
        out[manager.identity()] = entry(manager, fields, raw.get("time"))
    return out


def fields_of(managers: Managers, manager: Manager) -> Fields:
    """Return what a manager owns."""
    found: Fields = managers.get(manager.identity(), {}).get("fieldsV1", {})
    return found


def release(managers: Managers, fields: Fields) -> None:
    """Take fields from all their owners, in place."""
    for manager, raw in managers.items():
        owned = raw.get("fieldsV1", {})
        if (kept := fieldset.difference(owned, fields)) is not owned:
            managers[manager] = {**raw, "fieldsV1": kept}


def _in_order(managers: Managers) -> list[Manager]:
    owners = (manager for manager, raw in managers.items() if raw.get("fieldsV1"))
    return sorted(owners, key=lambda m: (m.operation, managers[m].get("time", ""), m))


def cap(managers: Managers) -> None:
    """Merge the oldest updaters of each API version until few enough are left, in place."""
    if len(managers) <= MAX_UPDATERS:
        return
    updaters = [each for each in _in_order(managers) if each.operation == "Update"]
    excess = len(updaters) - MAX_UPDATERS
    oldest: dict[str, Manager] = {}
    for manager in updaters:
        first = oldest.setdefault(manager.api_version, manager)
        ancient = Manager(_ANCIENT, "Update", manager.api_version)
        if excess > 0 and manager not in (first, ancient):
            earlier = managers.pop(ancient, None) or managers.pop(first)
            raw = managers.pop(manager)
            fields = fieldset.union(earlier["fieldsV1"], raw["fieldsV1"])
            managers[ancient] = entry(ancient, fields, raw.get("time"))
            excess -= 1


def write(obj: Object, managers: Managers) -> None:
    """Store the entries that own something: appliers first, then by time and name."""
    if entries := [managers[each] for each in _in_order(managers)]:
        obj["metadata"]["managedFields"] = entries
    else:
        obj["metadata"].pop("managedFields", None)
