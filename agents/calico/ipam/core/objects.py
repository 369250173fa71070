"""Blocks and affinities as the objects that Calico's Kubernetes datastore would have (pure).

Source: projectcalico/calico libcalico-go/lib/backend/k8s/resources/ipam_{block,affinity}.go.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any

from podwire.agents.calico.ipam.core.block import AllocationBlock
from podwire.agents.calico.ipam.core.model import CONFIRMED, affinity_of_key, block_of_key
from podwire.agents.calico.resources.crds import GROUP, VERSION
from podwire.agents.calico.resources.errors import ParsingError

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.net.addr import Prefix


def block_name(key: str) -> str:
    """Return the name of a key's IPAMBlock, such as ``10-0-0-64-26``; "" for other keys."""
    cidr = block_of_key(key)
    return "" if cidr is None else _cidr_name(cidr)


def affinity_name(key: str) -> str:
    """Return the name of a key's BlockAffinity, which starts with the node's; "" for other keys."""
    found = affinity_of_key(key)
    return "" if found is None else f"{found[0]}-{_cidr_name(found[1])}"


def block_object(key: str, value: Object) -> Object | None:
    """Return the IPAMBlock of a stored block; None if the value is invalid."""
    try:
        spec = AllocationBlock.from_value(value).to_value()
    except ParsingError, TypeError:
        return None
    claimed = spec.pop("affinity_claim_time", None)
    spec["attributes"] = [_without_nulls(each) for each in spec["attributes"] or ()]
    spec["strictAffinity"] = False
    return _object("IPAMBlock", block_name(key), _without_nulls(spec), claimed)


def affinity_object(key: str, value: Object) -> Object | None:
    """Return the BlockAffinity of a stored affinity; its ``deleted`` is a string upstream too."""
    found = affinity_of_key(key)
    if found is None:
        return None
    node, cidr = found
    spec = {
        "cidr": str(cidr),
        "deleted": "true" if value.get("deleted") else "false",
        "node": node,
        "state": value.get("state") or CONFIRMED,
    }
    return _object("BlockAffinity", affinity_name(key), spec, None)


def _cidr_name(cidr: Prefix) -> str:
    return str(cidr).replace(".", "-").replace(":", "-").replace("/", "-")


def _without_nulls(fields: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in sorted(fields.items()) if value is not None}


def _object(kind: str, name: str, spec: Object, created: object) -> Object:
    # etcd has no UID for these records; a derived one survives restarts of the API server.
    digest = hashlib.sha256(f"{kind}/{name}".encode()).hexdigest()
    uid = "-".join((digest[:8], digest[8:12], digest[12:16], digest[16:20], digest[20:32]))
    metadata = {"name": name, "uid": uid}
    if isinstance(created, str):
        metadata["creationTimestamp"] = created
    return {"kind": kind, "apiVersion": f"{GROUP}/{VERSION}", "metadata": metadata, "spec": spec}
