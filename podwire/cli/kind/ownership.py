"""Distinguishes the clusters of ``podwire kind`` from all others, which it must never touch."""

from __future__ import annotations

import contextlib
import os
from typing import TYPE_CHECKING

from podwire.cli.kind import kubeconfig
from podwire.cluster.spec.kind_origin import is_from_kind, looks_generated
from podwire.cluster.state.home import cluster_directory, home
from podwire.cluster.state.stored import read_record
from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from pathlib import Path


def kind_clusters(kubeconfigs: list[Path]) -> list[str]:
    """Return the names of the clusters that ``podwire kind`` created, running or stopped.

    Only an entry in ``kubeconfigs`` identifies an unmarked cluster that root created.
    """
    try:
        names = sorted(os.listdir(home()))
    except OSError:
        return []
    return [name for name in names if _is_ours(name, kubeconfigs)]


def _is_ours(name: str, kubeconfigs: list[Path]) -> bool:
    with contextlib.suppress(UsageError):  # stored by a later version
        if record := read_record(cluster_directory(name)):
            request = record.request
            return is_from_kind(name, request) or (
                looks_generated(name, request) and kubeconfig.has_entry(kubeconfigs, name)
            )
    return False
