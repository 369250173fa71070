"""Decides whether a control plane may open the data that another one has stored.

A control plane is named by its version, such as ``1.34.3``; the built-in one by "".  The two kinds
store objects differently.  Kubernetes reads the data of its own minor version and of the previous
one, and supports no downgrade.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from podwire.emulator.host.server_programs import minor_of

BUILT_IN: Final = ""


class Skew(NamedTuple):
    """Why stored data cannot be opened, and with which control plane it can."""

    reason: str
    # The arguments of ``podwire up`` that open it, such as "without --kubernetes".
    remedy: str


def find_skew(stored: str, wanted: str) -> Skew | None:
    """Return None if the control plane ``wanted`` may open the data of ``stored``."""
    if stored == BUILT_IN and wanted == BUILT_IN:
        return None
    if stored == BUILT_IN:
        reason = "has the data of the built-in control plane, which a real one cannot open"
        return Skew(reason, "without --kubernetes and the cluster file's kubernetes")

    has_data = f"has the data of Kubernetes {stored}"
    minor = minor_of(stored)
    same_version = f"with --kubernetes and the programs of 1.{minor}"
    if wanted == BUILT_IN:
        return Skew(f"{has_data}, which the built-in control plane cannot open", same_version)
    if minor_of(wanted) < minor:
        return Skew(f"{has_data}, which cannot be downgraded to {wanted}", same_version)
    if minor_of(wanted) > minor + 1:
        reason = f"{has_data}, and an upgrade to {wanted} would skip a minor version"
        return Skew(reason, f"{same_version} or 1.{minor + 1}")
    return None
