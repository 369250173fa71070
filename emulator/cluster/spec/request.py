"""The request for a cluster: its file and the options that override it.

Both are stored in the cluster's directory, so that a stopped cluster can be resumed.
"""

from __future__ import annotations

import dataclasses
import json
import os
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.cluster_file import ClusterSpec, load_spec
from podwire.etcd.core.access import NO_ACCESS, EtcdAccess

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

# The layout of a cluster's directory.  Directories without a record are of the first one, too.
FORMAT: Final = 1


class Request(NamedTuple):
    """The text of a cluster file (None: there is none) and what overrides its fields."""

    text: str | None = None
    name: str | None = None
    nodes: int | None = None
    network: str | None = None
    pod_cidr: str | None = None
    etcd_endpoints: tuple[str, ...] = ()
    etcd_access: EtcdAccess = NO_ACCESS
    is_open: bool = False
    dns: bool | None = None
    era: str | None = None
    rbac: bool = False
    control_traffic: str | None = None
    clients: int | None = None
    zones: int | Mapping[str, Any] | None = None

    # All nodes as in a cluster file, after some were added or removed.
    changed_nodes: tuple[Mapping[str, Any], ...] = ()
    system_pods: bool = False
    timings: Mapping[str, Any] | None = None
    images: Mapping[str, Any] | None = None

    # In a cluster that spans machines: this machine's name, the HOST:PORT at which it accepts
    # links, and that of the first machine unless it is this one.
    machine: str | None = None
    listen: str | None = None
    first: str | None = None

    racks: int | Sequence[Any] | None = None
    ip_family: str | None = None

    def spec(self) -> ClusterSpec:
        """The cluster that is asked for; raises UsageError."""
        return load_spec(
            self.text,
            name=self.name,
            nodes=self.nodes,
            network=self.network,
            pod_cidr=self.pod_cidr,
            etcd_endpoints=self.etcd_endpoints,
            etcd_access=self.etcd_access,
            is_open=self.is_open,
            dns=self.dns,
            era=self.era,
            rbac=self.rbac,
            control_traffic=self.control_traffic,
            clients=self.clients,
            zones=self.zones,
            racks=self.racks,
            ip_family=self.ip_family,
            system_pods=self.system_pods,
            timings=self.timings,
            images=self.images,
            changed_nodes=self.changed_nodes,
            spans_machines=self.machine is not None,
        )


# What a record leaves out.
DEFAULTS: Final = Request()._asdict()


class Record(NamedTuple):
    """A request, and the loopback range of loopback addresses that its cluster had."""

    request: Request
    loopback_range: int

    def to_json(self) -> str:
        """The text of the file."""
        # The name is that of the directory, which may be moved.
        asked = self.request._replace(name=None)._asdict()
        options = {name: value for name, value in asked.items() if value != DEFAULTS[name]}
        if "etcd_access" in options:
            options["etcd_access"] = dataclasses.asdict(self.request.etcd_access)
        return (
            json.dumps({"format": FORMAT, "block": self.loopback_range, **options}, indent=2) + "\n"
        )

    @classmethod
    def parse(cls, text: str, name: str) -> Record | None:
        """Read the record of the cluster ``name``; None if it is no record.

        Raises UsageError if a later version of Podwire wrote it.
        """
        try:
            found: dict[str, Any] = json.loads(text)
            version, loopback_range = int(found.pop("format")), int(found.pop("block"))
            if version > FORMAT:
                raise UsageError(
                    f"cluster {name!r} was stored by a newer version of Podwire (format "
                    f"{version}, this version reads {FORMAT}): use that version, or start an "
                    f"empty cluster with 'podwire up --name {name} --fresh'"
                )
            asked = {**DEFAULTS, **found, "name": name}
            for field in ("etcd_endpoints", "changed_nodes"):
                asked[field] = tuple(asked[field])
            asked["etcd_access"] = EtcdAccess(**found.get("etcd_access", {}))
            return cls(Request(**asked), loopback_range)
        except (ValueError, KeyError, TypeError, AttributeError):
            return None


def with_absolute_files(access: EtcdAccess) -> EtcdAccess:
    """The same credentials for a process in another working directory."""
    files = {name: getattr(access, name) for name in ("cacert", "cert", "key")}
    return dataclasses.replace(
        access, **{name: os.path.abspath(path) for name, path in files.items() if path}
    )
