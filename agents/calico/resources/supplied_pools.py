"""Marks the IPPools that come with a cluster, which give way to those of an installation (pure)."""

from __future__ import annotations

import hashlib
import json
from typing import TYPE_CHECKING, Final

from podwire.agents.calico.resources.kinds import spec_of
from podwire.agents.calico.resources.validation.pool import default_pool_spec

if TYPE_CHECKING:
    from podwire.agents.calico.resources.kinds import Resource

# Its value is a digest of the spec, so that an edit by any client makes the pool the user's.
SUPPLIED: Final = "podwire.dev/supplied"


def marked(pool: Resource) -> Resource:
    """Return a new pool as a supplied one."""
    return {**pool, "metadata": {**pool["metadata"], "annotations": {SUPPLIED: _digest(pool)}}}


def with_mark_of(supplied: Resource, pool: Resource) -> Resource:
    """Return a pool with the mark of another one, which is valid if their specs are equal."""
    annotations = {**(pool["metadata"].get("annotations") or {}), SUPPLIED: _digest(supplied)}
    return {**pool, "metadata": {**pool["metadata"], "annotations": annotations}}


def unmarked(pool: Resource) -> Resource:
    """Return a supplied pool as the user's."""
    metadata = dict(pool["metadata"])
    if others := {k: v for k, v in metadata.pop("annotations").items() if k != SUPPLIED}:
        metadata["annotations"] = others
    return {**pool, "metadata": metadata}


def is_supplied(pool: Resource) -> bool:
    """Return whether a pool, from the datastore or the API server, is as it was supplied."""
    return bool((pool["metadata"].get("annotations") or {}).get(SUPPLIED) == _digest(pool))


def _digest(pool: Resource) -> str:
    spec = dict(spec_of(pool))
    default_pool_spec(spec)
    fields = sorted((name, value) for name, value in spec.items() if value)
    return hashlib.sha256(json.dumps(fields).encode()).hexdigest()[:16]
