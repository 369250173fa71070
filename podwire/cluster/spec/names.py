"""The names of clusters, of their components and of their sockets.

Short subcommands need only these, so this module must not import the cluster file's model.
"""

from __future__ import annotations

import re
from typing import Final

from podwire.emulator.base.errors import UsageError

MAX_NAME: Final = 40
# An RFC 1123 label.
CLUSTER_NAME: Final = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?")
# The processes of a cluster besides its nodes; their logs and sockets have these names.
ROLES: Final = ("supervisor", "etcd", "controlplane")
# The processes that each machine of a cluster with ``--listen`` has in addition to ROLES.
SPANNING_ROLES: Final = ("gateway", "hub")
LAPTOP: Final = "laptop"
# The socket directory within a cluster's directory.  A process's control socket is NAME.sock.
RUN: Final = "run"
CONTROL_SUFFIX: Final = ".sock"


def check_cluster_name(name: str) -> None:
    """Raise UsageError if ``name`` cannot be the name of a directory and a kubeconfig context."""
    if len(name) > MAX_NAME or not CLUSTER_NAME.fullmatch(name):
        raise UsageError(
            f"name: {name!r} is not a valid cluster name (lower-case letters, digits and '-', at "
            "most 40)"
        )
