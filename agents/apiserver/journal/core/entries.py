"""Turns a write into an entry of the journal, without any secret value.

This runs for each write of a user, so it does little more than encode the two versions.  Their
differences are derived when somebody reads the journal.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.agents.apiserver.journal.core.actors import is_maintained
from podwire.agents.apiserver.journal.core.secrets import is_secret, without_secrets
from podwire.emulator.kube.apimachinery.objects import dump_json, name_of, namespace_of
from podwire.emulator.kube.changes.records import settings_of
from podwire.emulator.kube.client.announcements import addresses_of

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object

# Programs write these all the time, and no user means to configure anything with them.
IGNORED_RESOURCES: Final = (
    ("", "events"),
    ("events.k8s.io", "events"),
    ("coordination.k8s.io", "leases"),
)
# Of a larger object, the journal keeps only the name.
MAX_OBJECT_BYTES: Final = 256 * 1024
# Of the names of the changed fields, which only tell one series of writes from another.
MAX_FIELDS_CHARACTERS: Final = 200
ABSENT: Final = b"null"


class Address(NamedTuple):
    """Where the API serves an object, in any version; the core group is ""."""

    group: str
    plural: str
    namespace: str
    name: str


class Entry(NamedTuple):
    """An ``ObjectChange`` whose two objects are JSON texts, in that ``version`` of their API."""

    time: float
    actor: str
    address: Address
    version: str
    # The names of the fields that an update has changed.
    fields: str
    # See ``ObjectChange`` for these two.
    is_partial: bool
    is_replaced: bool
    before: bytes
    after: bytes
    # The addresses that a Service had from a load balancer; its settings do not have them.
    held: tuple[str, ...] = ()

    @property
    def size(self) -> int:
        """The bytes that count against the journal's limit."""
        return len(self.before) + len(self.after)

    @property
    def verb(self) -> str:
        """What happened to the object: "create", "update" or "delete"."""
        if self.before == ABSENT:
            return "create"
        return "delete" if self.after == ABSENT else "update"

    def as_change(self) -> bytes:
        """Return the JSON text of its ``ObjectChange``."""
        head = {
            "time": self.time,
            "actor": self.actor,
            "is_partial": self.is_partial,
            "is_replaced": self.is_replaced,
            "held": list(self.held),
        }
        return b'%b,"before":%b,"after":%b}' % (dump_json(head)[:-1], self.before, self.after)


def entry_of(
    time: float, actor: str, plural: str, old: Object | None, new: Object | None
) -> Entry | None:
    """Return the entry of a write; None if it changed nothing that the journal records."""
    obj = new or old
    if obj is None:
        return None
    group, _, version = obj["apiVersion"].rpartition("/")
    if (group, plural) in IGNORED_RESOURCES:
        return None
    before = None if old is None else settings_of(old)
    after = None if new is None else settings_of(new)
    if before == after:
        return None

    has_secrets = is_secret(before) or is_secret(after)
    if has_secrets:
        after = after and without_secrets(after, before)
        before = before and without_secrets(before)
    texts = dump_json(before), dump_json(after)
    is_too_large = max(map(len, texts)) > MAX_OBJECT_BYTES
    if is_too_large:
        texts = dump_json(before and name_only(before)), dump_json(after and name_only(after))
    is_replaced = new is None and is_maintained(obj)
    return Entry(
        time=time,
        actor=actor,
        address=Address(group, plural, namespace_of(obj), name_of(obj)),
        version=version,
        fields=_changed_fields(before, after) if before and after else "",
        is_partial=has_secrets or is_too_large or is_replaced,
        is_replaced=is_replaced,
        before=texts[0],
        after=texts[1],
        held=addresses_of(old) if old and (group, plural) == ("", "services") else (),
    )


def name_only(obj: Object) -> Object:
    """Return what identifies an object."""
    names = {key: value for key, value in obj["metadata"].items() if key in ("name", "namespace")}
    return {"apiVersion": obj["apiVersion"], "kind": obj["kind"], "metadata": names}


def _changed_fields(before: Object, after: Object) -> str:
    return " ".join(_changed_names(before, after, depth=3))[:MAX_FIELDS_CHARACTERS]


def _changed_names(before: Object, after: Object, depth: int) -> list[str]:
    names = []
    for key in {**before, **after}:
        old, new = before.get(key), after.get(key)
        if old == new:
            continue
        names.append(key)
        if depth > 1 and isinstance(old, dict) and isinstance(new, dict):
            names += _changed_names(old, new, depth - 1)
    return names
