"""The bodies of writes to objects and subresources, and their flaws."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from tests.generated.requests import options
from tests.generated.requests.kinds import NEW
from tests.generated.requests.model import ABSENT, BROKEN_SYNTAXES, Body, Edit
from tests.generated.requests.options import OTHER_UID, Option

if TYPE_CHECKING:
    from tests.generated.requests.dice import Dice
    from tests.generated.requests.kinds import Kind
    from tests.generated.requests.model import Object

FINALIZER: Final = "example.com/hold"
# The subresources that take an object of another kind.
_OWN_KINDS: Final = {
    "scale": ("autoscaling/v1", "Scale"),
    "binding": ("v1", "Binding"),
    "eviction": ("policy/v1", "Eviction"),
    "token": ("authentication.k8s.io/v1", "TokenRequest"),
}
_METADATA_CHANGES: Final = (
    Edit("metadata.labels.added", "yes"),
    Edit("metadata.labels.tier", "side"),
    Edit("metadata.annotations.note", "two"),
    Edit("metadata.finalizers", [FINALIZER]),
    Edit("metadata.finalizers", []),
)
_PRECONDITIONS: Final = (
    Edit("metadata.uid", "$UID"),
    Edit("metadata.resourceVersion", "$VERSION"),
    Edit("metadata.namespace", "$TAG"),
)
# Every write has to check these.
_MISMATCHES: Final = (
    Edit("metadata.name", "$TAG-other"),
    Edit("metadata.namespace", "default"),
    Edit("metadata.uid", OTHER_UID),
    Edit("metadata.resourceVersion", "$STALE"),
)
_FLAWS: Final = (
    *(Edit("metadata.name", value) for value in (ABSENT, "", "Not_Valid", 1)),
    *(Edit(path, "") for path in ("metadata.namespace", "metadata.uid")),
    *(Edit("metadata.resourceVersion", each) for each in (ABSENT, "0", "x", 1)),
    *(Edit("kind", value) for value in ("Other", "Endpoints", ABSENT)),
    *(Edit("apiVersion", value) for value in ("v9", "apps/v1", ABSENT)),
    *(Edit(path, 1) for path in ("unknown", "spec.unknown", "metadata.unknown")),
    *(Edit(path, None) for path in ("metadata", "spec", "status", "metadata.labels")),
    *(Edit("metadata.labels.added", value) for value in (1, None, "a b")),
    *(Edit("metadata.managedFields", value) for value in ([], [{}])),
    Edit("metadata", "text"),
    Edit("metadata.finalizers", "text"),
    Edit("metadata.generation", 9),
    Edit("metadata.creationTimestamp", "2020-01-01T00:00:00Z"),
    Edit("metadata.deletionTimestamp", "2020-01-01T00:00:00Z"),
    Edit("metadata.deletionGracePeriodSeconds", 5),
    Edit("metadata.ownerReferences", [{"name": "owner"}]),
)
_DEBUGGER: Final = {"name": "debug", "image": "tools:1"}
_RESIZED: Final = {"name": "main", "image": "web:1", "resources": {"requests": {"cpu": "200m"}}}
_APPROVED: Final = {"type": "Approved", "status": "True", "reason": "Fine"}
_BOUND: Final = {"apiVersion": "v1", "kind": "Secret", "name": "missing"}
# What a write to a subresource is for.
_PARTS: Final = {
    "scale": (Option("spec.replicas", 0.95, (0, 1, 2, 5), (-1, "", "1", True, None, 2**31)),),
    "binding": (
        Option("target.name", 0.95, ("nowhere",), ("", 1)),
        Option("target.kind", 0.6, ("Node",), ("Pod", "")),
    ),
    "token": (
        Option("spec.audiences", 0.7, (["vault"], ["a", "b"]), ("vault", [""])),
        Option("spec.expirationSeconds", 0.5, (600, 7200), (1, -1, "600", 2**33)),
        Option("spec.boundObjectRef", 0.1, (_BOUND,), ({}, _BOUND | {"kind": "ConfigMap"})),
    ),
    "finalize": (Option("spec.finalizers", 0.95, ([], [FINALIZER]), (["plain"], None)),),
    "ephemeralcontainers": (
        Option("spec.ephemeralContainers", 0.95, ([_DEBUGGER],), ([_DEBUGGER | {"name": "main"}],)),
    ),
    "resize": (Option("spec.containers", 0.95, ([_RESIZED],), ([_RESIZED | {"resources": {}}],)),),
    "approval": (
        Option("status.conditions", 0.95, ([_APPROVED],), ([_APPROVED | {"status": "False"}],)),
    ),
}


def _changes(dice: Dice, kind: Kind, subresource: str) -> list[Edit]:
    """Draw the intended change, and sometimes one of another part, which may have to be ignored."""
    status = [Edit("status", kind.status)] if kind.status else []
    if subresource == "eviction":
        chosen = list(options.edits(dice, options.DELETE_BODY[:6], "deleteOptions."))
    elif subresource in _PARTS:
        chosen = list(options.edits(dice, _PARTS[subresource]))
    elif subresource:
        chosen = list(status)
    else:
        chosen = [dice.choice(kind.changes)] if dice.chance(0.7) else []
    if subresource not in _OWN_KINDS and dice.chance(0.2):
        chosen.append(dice.choice(kind.changes if subresource else status or kind.changes))
    if dice.chance(0.35):
        chosen.append(dice.choice(_METADATA_CHANGES))
    return chosen


def _base(dice: Dice, kind: Kind, verb: str, subresource: str, letter: str) -> Object:
    if verb.endswith("-patch"):
        return {}
    if subresource in _OWN_KINDS:
        api_version, name = _OWN_KINDS[subresource]
        return kind.identity(letter) | {"apiVersion": api_version, "kind": name}
    is_partial = (verb == "apply" or subresource) and dice.chance(0.5)
    return kind.identity(letter) if is_partial and letter != NEW else kind.manifest(letter)


def misspelled(dice: Dice, body: Body) -> Body:
    """Sometimes break the syntax."""
    return replace(body, syntax=dice.choice(BROKEN_SYNTAXES)) if dice.slips(0.1) else body


def of_write(dice: Dice, kind: Kind, verb: str, subresource: str, letter: str) -> Body:
    """Draw the body of a creation, an update or a patch."""
    edits = _changes(dice, kind, subresource)
    read_from = ""
    if verb == "update" and dice.chance(0.5):
        read_from = kind.path_of(letter) + ("/scale" if subresource == "scale" else "")
    elif verb == "update" and dice.chance(0.6):
        edits.append(_PRECONDITIONS[1])
    if verb != "create" or subresource:
        edits += dice.some(_PRECONDITIONS, 0.1)
    elif dice.chance(0.15):
        edits += [Edit("metadata.name", ABSENT), Edit("metadata.generateName", "$TAG-made-")]
    if dice.slips(0.25):
        edits.append(dice.choice(_MISMATCHES))
    elif dice.slips(0.5):
        edits.append(dice.choice(_FLAWS))
    if subresource not in _OWN_KINDS and dice.slips(0.12):
        edits.append(dice.choice(kind.wrong))
    is_yaml = dice.chance(0.5 if verb == "apply" else 0.06) and not verb.endswith("-patch")
    base = _base(dice, kind, verb, subresource, letter)
    body = Body(base, tuple(edits), read_from, "yaml" if is_yaml else "json", verb == "json-patch")
    return misspelled(dice, body)
