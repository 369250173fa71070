"""Admission of Calico's resources that are written through the API server (pure).

Calico's own API server validates like calicoctl; here the CustomResourceDefinitions are validated
in the same way.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.calico.resources.effective_fields import warnings_about
from podwire.agents.calico.resources.errors import ErroredField, ValidationError
from podwire.agents.calico.resources.kinds import spec_of
from podwire.agents.calico.resources.known_fields import Path, unknown_paths
from podwire.agents.calico.resources.unenforced import reject_restrictions, reject_unsupported_rules
from podwire.agents.calico.resources.validation.pool import (
    check_changed_pool,
    check_overlap,
    default_pool_spec,
)
from podwire.agents.calico.resources.validation.resource import prepare

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from podwire.agents.calico.resources.kinds import Resource


class Findings(NamedTuple):
    """Unknown fields, invalid fields, and warnings about what is not enforced here."""

    unknown: tuple[Path, ...]
    broken: tuple[ErroredField, ...]
    warnings: tuple[str, ...]


def admit(
    new: Resource,
    old: Resource | None,
    others: Iterable[Resource],
    families: Collection[int] = (4,),
) -> Findings:
    """Validate a resource; ``old`` is what it replaces, ``others`` are all of its kind."""
    try:
        return _validate(new, old, others, families)
    except RecursionError:
        # Nested deeper than Python's stack allows; no field of Calico's is.
        return Findings((), (ErroredField("Spec", "is nested too deeply"),), ())


def _validate(
    new: Resource, old: Resource | None, others: Iterable[Resource], families: Collection[int]
) -> Findings:
    broken: tuple[ErroredField, ...] = ()
    try:
        ready = prepare(new)
        reject_unsupported_rules(ready)
        reject_restrictions(ready, old)
        if new["kind"] == "IPPool":
            _check_pool(ready, old, others)
    except ValidationError as error:
        broken = error.fields
    # With generateName, admission runs before the name is generated.
    warnings = warnings_about(new, families) if new["metadata"].get("name") else ()
    return Findings(tuple(unknown_paths(new)), broken, warnings)


def _check_pool(ready: Resource, old: Resource | None, others: Iterable[Resource]) -> None:
    if old is None:
        check_overlap(ready, others)
        return
    spec = dict(spec_of(old))
    default_pool_spec(spec)
    check_changed_pool({**old, "spec": spec}, ready)
