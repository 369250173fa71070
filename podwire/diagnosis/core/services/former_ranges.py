"""Names the change that has removed a client's address from MetalLB's pools.

No Service need be pending then: it may have got another address, or kept that of one IP version.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.diagnosis.core.journal.search import search
from podwire.diagnosis.core.journal.undoing import by_undoing
from podwire.diagnosis.core.model.finding import Depth, Finding, FindingKind, Subject
from podwire.emulator.kube.client.announcements import addresses_of
from podwire.emulator.kube.metallb.kinds import POOLS
from podwire.emulator.net.addr import parse_address

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object


def why_in_no_pool(ip: str, evidence: Evidence) -> Finding | None:
    """Return the newest change without which a pool would have an address; None if one has it."""
    if any(_has(pool, ip) for pool in evidence.all(f"{POOLS.kind}.{POOLS.group}")):
        return None
    pools = search(evidence).where(lambda each: each.key[:2] == (POOLS.group, POOLS.kind))
    undo = pools.first(lambda each: _has(each.result, ip))
    if undo is None:
        return None
    remedy: str = by_undoing(undo, "Undo that change")
    for service in (evidence.origin or evidence).all("Service"):
        held = addresses_of(service)
        if any(_has(undo.current, each) and not _has(undo.result, each) for each in held):
            remedy = "Add the range again; an undo would take the addresses of other Services."
    cause = f"No pool has it since a change: {undo.clause}."
    about = Subject(POOLS.kind, undo.key.name, undo.key.namespace)
    return Finding(FindingKind.UNUSED_ADDRESS, Depth.SERVICE, cause, remedy, about)


def _has(pool: Object | None, ip: str) -> bool:
    """Return whether an IPAddressPool can assign an address."""
    from podwire.emulator.kube.metallb.objects import ConfigError, read_pool

    try:
        return pool is not None and read_pool(pool).has(parse_address(ip))
    except ConfigError:
        return False
