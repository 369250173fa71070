"""The settings that virtual time cannot honour.  All other settings apply as with processes."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base.errors import UsageError

if TYPE_CHECKING:
    from collections.abc import Callable

    from podwire.cluster.spec.cluster_file import ClusterSpec


class Unsupported(NamedTuple):
    """A field of the cluster file that needs the real host."""

    field: str
    is_set: Callable[[ClusterSpec], object]
    reason: str
    # What to do after removing the field; empty if there is no substitute.
    instead: str = ""
    # Fields that are valid only together with this one.
    dependents: tuple[str, ...] = ()


UNSUPPORTED: Final = (
    Unsupported(
        "kubernetes",
        lambda spec: spec.kubernetes,
        "a real control plane cannot follow the virtual clock",
        "use the built-in control plane",
    ),
    Unsupported(
        "etcd.endpoints",
        lambda spec: spec.etcd_endpoints,
        "an external etcd cannot follow the virtual clock",
        "use the embedded etcd",
        ("etcd.user", "etcd.password", "etcd.cacert", "etcd.cert", "etcd.key"),
    ),
    Unsupported(
        "externalDNS",
        lambda spec: spec.external_dns,
        "name servers outside the cluster cannot follow the virtual clock",
        "add the names to CoreDNS's hosts plugin",
    ),
    Unsupported(
        "images.source",
        lambda spec: spec.image_source,
        "real images run as real processes",
        "use the built-in images or Cluster.serve()",
    ),
    Unsupported(
        "images.hostPaths", lambda spec: spec.host_paths, "only real images mount host directories"
    ),
    Unsupported(
        "network.bmp",
        lambda spec: getattr(spec.network, "bmp", None),
        "a BMP collector cannot follow the virtual clock",
        "record BGP messages with network.mrtMessages",
    ),
    Unsupported(
        "nodes[].ports",
        lambda spec: any(node.published for node in spec.nodes),
        "the cluster has no ports on the host",
        "connect to the node's address through Cluster.session()",
    ),
    Unsupported("open", lambda spec: spec.is_open, "the cluster has no ports on the host"),
)


def check_supported(spec: ClusterSpec) -> None:
    """Raise UsageError with one line for each field that virtual time cannot honour."""
    lines = [
        f"{each.field}: not supported in virtual time, because {each.reason}; remove the field"
        + (each.instead and f" and {each.instead}")
        + ', or use time="real"'
        for each in UNSUPPORTED
        if each.is_set(spec)
    ]
    if spec.network.runs_real_daemon:
        lines.append(
            f"network: {spec.network.name} is not supported in virtual time, because a real daemon "
            'cannot follow the virtual clock; use time="real"'
        )
    if lines:
        raise UsageError("\n".join(lines))
