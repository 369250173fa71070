"""Reports the blocks that a node claims and releases, which its UPDATEs then carry."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.agents.calico.ipam.core.model import CONFIRMED, Affinity, affinity_prefix

if TYPE_CHECKING:
    from collections.abc import Iterable

    from podwire.agents.calico.store.mirror import Mirror
    from podwire.agents.pod_network.protocol import ProtocolReport
    from podwire.emulator.net.addr import Prefix


def watch_blocks(
    report: ProtocolReport, mirror: Mirror, host: str, versions: Iterable[int]
) -> None:
    """Report the blocks of ``host``, including those of its earlier runs."""
    owned: dict[str, Prefix] = {}

    def note(text: str) -> None:
        report.message("note", "", "block", f"{report.node} {text}")

    def changed(keys: tuple[str, ...]) -> None:
        for key in keys:
            stored = mirror.items.get(key)
            claim = None if stored is None else Affinity.read(stored)
            if claim is None and key in owned:
                note(f"has released the block {owned.pop(key)}")
            elif claim is not None and claim.state == CONFIRMED and key not in owned:
                owned[key] = claim.cidr
                note(f"has claimed the block {claim.cidr}")

    mirror.subscribe([affinity_prefix(host, version) for version in versions], changed)
    report.cleanup.callback(mirror.unsubscribe, changed)
