"""Prepares the disk of a separately started node for another pod network than its last one.

A runtime uses the first CNI configuration by name, which may be that of the previous network.
Such a file is renamed instead of deleted, because the user may have edited it.
"""

from __future__ import annotations

import os
import re
from typing import TYPE_CHECKING, Final

from podwire.agents import networks
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.cluster.state.contents import ADDRESSES

if TYPE_CHECKING:
    import logging
    from pathlib import Path

    from podwire.emulator.cluster.spec.plan import ClusterPlan

_FOLDER: Final = "etc/cni/net.d"
_INSTALLED: Final = re.compile(r"10-(.+)\.conflist")
# Runtimes ignore a file with this suffix.
_DISABLED: Final = ".disabled"


def switch_network(plan: ClusterPlan, node: str, log: logging.Logger) -> None:
    """Disable the other networks' configurations, if the node's network has changed.

    Otherwise the files stay as they are: a stray configuration is a fault that users can study.
    """
    network = plan.spec.network.name
    record = plan.directory / ADDRESSES / f"{node}.network"
    try:
        if not record.exists() or record.read_bytes() != os.fsencode(network):
            _enable_only(network, plan.node_root(node) / _FOLDER, log)
            replace_file(record, os.fsencode(network))
    except OSError as error:
        log.warning(
            "cannot prepare /%s for %s (%s); remove other networks' files from it",
            _FOLDER,
            network,
            error,
        )


def _enable_only(network: str, folder: Path, log: logging.Logger) -> None:
    for path in sorted(folder.glob("*")):
        name = path.name.removesuffix(_DISABLED)
        found = _INSTALLED.fullmatch(name)
        if found is None:
            continue
        if found[1] == network:
            if not os.path.lexists(folder / name):
                path.rename(folder / name)
        elif path.name == name and (networks.is_file(found[1]) or networks.is_known(found[1])):
            path.rename(folder / (name + _DISABLED))
            log.info("the pod network is now %s: disabled /%s/%s", network, _FOLDER, name)
