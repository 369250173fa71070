"""Describes a stored cluster without running the Python file of its pod network."""

from __future__ import annotations

import json
import os
from typing import TYPE_CHECKING, NamedTuple

from podwire.agents.networks import NetworkFile
from podwire.cluster.state.contents import SUMMARY
from podwire.emulator.base.files.replace_file import replace_file

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.request import Request


class Summary(NamedTuple):
    """The number of nodes, and the pod network's name."""

    nodes: int
    network: str

    @classmethod
    def of(cls, spec: ClusterSpec) -> Summary:
        return cls(len(spec.nodes), spec.network.name)


def write_summary(directory: Path, request: Request, spec: ClusterSpec) -> None:
    """Store the summary if validating the request would run code; raises OSError."""
    if isinstance(request.network, NetworkFile):
        replace_file(directory / SUMMARY, json.dumps(Summary.of(spec)._asdict()).encode())


def read_summary(directory: Path, request: Request) -> Summary:
    """Return the summary of a stored request; raises UsageError."""
    if not isinstance(request.network, NetworkFile):
        return Summary.of(request.spec())
    try:
        summary = Summary(**json.loads((directory / SUMMARY).read_bytes()))
    except OSError, ValueError, TypeError:
        # Releases before 0.6.0 stored none.  Unlike clients and routers, nodes have CNI files.
        nodes = [*directory.glob("nodes/*/etc/cni")]
        summary = Summary(len(nodes), os.path.basename(request.network))
    return summary._replace(nodes=len(request.changed_nodes) or summary.nodes)
