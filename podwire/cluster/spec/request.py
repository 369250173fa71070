"""The request for a cluster: its file and the options that override it.

Both are stored in the cluster's directory, so that a stopped cluster can be resumed.
"""

from __future__ import annotations

import dataclasses
import json
import os
from typing import Any, Final, NamedTuple

from podwire.cluster.spec.cluster_file import ClusterSpec, parse_cluster_file, read_spec
from podwire.cluster.spec.options import DEFAULTS, ClusterOptions
from podwire.cluster.spec.topology_field import with_file_read
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host.server_programs import VERSION
from podwire.etcd.core.access import EtcdAccess

# The layout of a cluster's directory.  Directories without a record are of the first one, too.
FORMAT: Final = 1
# The format of a cluster with a real control plane.
REAL_FORMAT: Final = 2


class Request(ClusterOptions):
    """The cluster that a user asked for."""

    __slots__ = ()

    def spec(self) -> ClusterSpec:
        """Validate the cluster file with the options; raises UsageError."""
        return read_spec(self)


class Record(NamedTuple):
    """A request, and the loopback range that its cluster had."""

    request: Request
    loopback_range: int
    # The version of the real control plane that ran last, such as "1.34.3"; "" for the built-in.
    kubernetes_version: str = ""

    def to_json(self) -> str:
        """The text of the file."""
        # The name is that of the directory, which may be moved.
        asked = self.request._replace(name=None)._asdict()
        options = {name: value for name, value in asked.items() if value != DEFAULTS[name]}
        if "etcd_access" in options:
            options["etcd_access"] = dataclasses.asdict(self.request.etcd_access)
        # Its absence marks the records of earlier releases.
        options["policies_by_default"] = self.request.policies_by_default
        head: dict[str, Any] = {"format": FORMAT, "block": self.loopback_range}
        if self.request.kubernetes:
            head |= {"format": REAL_FORMAT, "kubernetes_version": self.kubernetes_version}
        return json.dumps(head | options, indent=2) + "\n"

    @classmethod
    def parse(cls, text: str, name: str) -> Record | None:
        """Read the record of the cluster ``name``; None if it is no record.

        Raises UsageError if a later version of Podwire wrote it.
        """
        try:
            found: dict[str, Any] = json.loads(text)
            version, loopback_range = int(found.pop("format")), int(found.pop("block"))
            if version > REAL_FORMAT:
                raise UsageError(
                    f"cluster {name!r} was stored by a newer version of Podwire (format "
                    f"{version}, this version reads {REAL_FORMAT}): use that version, or delete "
                    f"its objects and volumes with 'podwire up --name {name} --fresh'"
                )
            kubernetes_version = found.pop("kubernetes_version", "")
            if kubernetes_version and not VERSION.fullmatch(kubernetes_version):
                return None
            asked = {**DEFAULTS, "policies_by_default": False, **found, "name": name}
            for field in ("etcd_endpoints", "changed_nodes"):
                asked[field] = tuple(asked[field])
            asked["etcd_access"] = EtcdAccess(**found.get("etcd_access", {}))
            return cls(Request(**asked), loopback_range, kubernetes_version)
        except ValueError, KeyError, TypeError, AttributeError:
            return None


def topology_option(option: object, path: str | None, text: str | None) -> dict[str, Any] | None:
    """Return the topology of an option and the cluster file at ``path``, with its file's content.

    Raises UsageError.
    """
    in_file = parse_cluster_file(text).get("topology") if text and "topology" in text else None
    return with_file_read(in_file, option, os.path.dirname(path or ""))


def with_absolute_files(access: EtcdAccess) -> EtcdAccess:
    """The same credentials for a process in another working directory."""
    files = {name: getattr(access, name) for name in ("cacert", "cert", "key")}
    return dataclasses.replace(
        access, **{name: os.path.abspath(path) for name, path in files.items() if path}
    )
