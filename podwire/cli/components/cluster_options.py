"""The options that describe the cluster of a separately started control plane or node."""

from __future__ import annotations

import dataclasses
import os
import sys
from typing import TYPE_CHECKING, Any

from podwire.agents import networks
from podwire.cli.components.etcd_access import add_etcd_access_options, etcd_access
from podwire.cli.lifecycle.up import (
    NAME_HELP,
    add_file_argument,
    add_flag,
    name_file_in_errors,
    name_override,
    read_file,
    topology_of,
)
from podwire.cluster.spec.cluster_file import stated_text
from podwire.cluster.spec.conflicts import spec_warnings
from podwire.cluster.spec.names import check_cluster_name
from podwire.cluster.spec.plan import make_plan, preferred_range, underlay_warnings
from podwire.cluster.spec.request import Request
from podwire.cluster.spec.shared_settings import DEFAULT_ETCD, SharedSettings
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.settings_file import last_settings
from podwire.cluster.state.stored import read_record
from podwire.emulator.base.commands import DEFAULT_CLUSTER
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import STDIN
from podwire.emulator.base.real_time import require_linux
from podwire.emulator.net.addr import is_port

if TYPE_CHECKING:
    import argparse
    from pathlib import Path

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.plan import ClusterPlan


def add_cluster_options(parser: argparse.ArgumentParser, *, is_node: bool = False) -> None:
    """Add the cluster file and the real addresses of etcd and the API server."""
    adopted = "the control plane's, or " if is_node else ""
    endpoints = adopted or "the cluster file's, or "
    stored = "the control plane's" if is_node else "the stored cluster's"
    add_file_argument(parser)
    parser.add_argument("--cluster", metavar="NAME", help=NAME_HELP)
    add_flag(parser, "network", fallback=stored)
    add_flag(parser, "ip_family", fallback=stored)
    if is_node:
        parser.set_defaults(topology=None, topology_file=None)
    else:
        add_flag(parser, "topology", fallback=stored)
    parser.add_argument(
        "--etcd-endpoints",
        metavar="URLS",
        help=f"comma-separated URLs of etcd (default: {endpoints}{DEFAULT_ETCD})",
    )
    add_etcd_access_options(parser)
    add_flag(parser, "is_open")
    parser.add_argument(
        "--server",
        metavar="HOST[:PORT]",
        help=f"host address of the API server (default: {adopted}derived from the cluster's name)",
    )


def given_settings(args: argparse.Namespace, text: str | None = None) -> tuple[str, SharedSettings]:
    """Return the cluster's name, and the settings on the command line.

    ``text`` replaces the content of the cluster file.
    """
    _check_network_option(args.network)
    if text is None:
        text = read_file(args.file)
    endpoints = () if args.etcd_endpoints is None else _endpoints(args.etcd_endpoints)
    # A component restarts by executing its command again, and then needs the password.
    access = etcd_access(args, keeps_variable=True)
    override = name_override(args.cluster, args.file, text)
    with name_file_in_errors(args.file):
        in_file = stated_text(text, "name")
        name = override or (DEFAULT_CLUSTER if in_file is None else in_file)
        check_cluster_name(name)
        if not args.cluster and os.environ.get("PODWIRE_COMPOSE_SERVICE"):
            _reject_renaming(name, args.file)
    return name, SharedSettings(
        args.file,
        text,
        args.network,
        args.ip_family,
        endpoints,
        access,
        args.server,
        _shared_topology(topology_of(args, text)),
    )


def _reject_renaming(name: str, path: str | None) -> None:
    """Raise UsageError if the file has run as the cluster that Compose's other services use."""
    former, named = (last_settings(cluster_directory(x)) for x in (DEFAULT_CLUSTER, name))
    if named is None and former is not None and is_stored_file(path, former):
        raise UsageError("name: a running cluster cannot be renamed")


def is_stored_file(path: str | None, plane: SharedSettings) -> bool:
    """Return whether a control plane ran with this cluster file, and stored its content."""
    if path in (None, STDIN) or plane.text is None:
        return False
    return os.path.realpath(str(path)) == plane.file


def _shared_topology(fields: dict[str, Any] | None) -> dict[str, Any] | None:
    """Print the warning about unused measurements, and remove it from the topology's text.

    Components compare these texts, also with those that releases before 0.7.0 stored without it.
    """
    if fields is None or not isinstance(fields.get("text"), str):
        return fields
    from podwire.emulator.net.graphs.file_format import split_unused

    unused, text = split_unused(fields["text"])
    if unused:
        print(f"podwire: warning: topology: {unused}", file=sys.stderr, flush=True)
    return {**fields, "text": text}


def network_option() -> str:
    """Return the name under which the user has set ``--network``."""
    is_in_compose = os.environ.get("PODWIRE_COMPOSE_SERVICE") == "controlplane"
    return "PODWIRE_NETWORK" if is_in_compose else "--network"


def _check_network_option(network: str | None) -> None:
    """Raise UsageError with the option's name, so that the cluster file is not blamed."""
    try:
        if network:
            networks.load(network)
    except UsageError as error:
        raise UsageError(f"{network_option()}: {str(error).removeprefix('network: ')}") from None


def request_with(name: str | None, settings: SharedSettings, *, is_open: bool | None) -> Request:
    """Return the request for a cluster with these settings."""
    return Request(
        settings.text,
        name,
        network=None if settings.follows_manifests else settings.network,
        installed_network=settings.network if settings.follows_manifests else None,
        etcd_endpoints=settings.etcd_endpoints,
        etcd_access=settings.etcd_access,
        is_open=is_open,
        ip_family=settings.ip_family,
        topology=settings.topology,
        policies_by_default=settings.policies_by_default,
    )


def spec_with(name: str | None, settings: SharedSettings, *, is_open: bool | None) -> ClusterSpec:
    """Return a cluster whose components can run separately; raises UsageError."""
    spec = request_with(name, settings, is_open=is_open).spec()
    if spec.fabric is not None:
        raise UsageError(
            "racks, routers and links are not emulated for separately started nodes; start "
            "this cluster with 'podwire up'"
        )
    return spec


def plan_with(name: str, settings: SharedSettings, *, is_open: bool | None) -> ClusterPlan:
    """Return the plan of a cluster whose components are started one by one; writes nothing."""
    with name_file_in_errors(settings.file):
        spec = spec_with(name, settings, is_open=is_open)
    _reject_real_control_plane(spec.name)
    if spec.image_source:
        require_linux("a cluster with real images")
    for warning in spec_warnings(spec) + underlay_warnings():
        print(f"podwire: warning: {warning}", file=sys.stderr, flush=True)
    return place_components(spec, settings)


def place_components(
    spec: ClusterSpec, settings: SharedSettings, sockets: Path | None = None
) -> ClusterPlan:
    """Return the plan with the host addresses and ports of these settings."""
    directory, loopback_range = cluster_directory(spec.name), preferred_range(spec.name)
    plan = make_plan(spec, directory, loopback_range, sockets, settings.moved_ports)
    is_in_compose = bool(os.environ.get("PODWIRE_COMPOSE_SERVICE"))
    plan = dataclasses.replace(plan, launcher="compose" if is_in_compose else "terminals")
    if settings.server is None:
        return plan
    host, port = _server(settings.server)
    # A port that the user names is the emulated one too, unless the cluster file has another.
    spec = dataclasses.replace(plan.spec, control_plane_port=spec.control_plane_port or port)
    return dataclasses.replace(plan, spec=spec, api_host=host, api_port=port or plan.api_port)


def _reject_real_control_plane(name: str) -> None:
    """Raise UsageError if the directory belongs to a cluster of ``podwire up --kubernetes``."""
    record = read_record(cluster_directory(name))
    if record is not None and record.request.kubernetes:
        raise UsageError(
            f"cluster {name!r} has a real control plane (--kubernetes), so its components cannot "
            "run separately; give this one another name with --cluster"
        )


def _endpoints(text: str) -> tuple[str, ...]:
    """The URLs of ``--etcd-endpoints``; raises UsageError if one is invalid."""
    found = tuple(filter(None, text.split(",")))
    for url in found:
        scheme, separator, rest = url.partition("://")
        host, _, port = rest.rstrip("/").rpartition(":")
        if not separator or scheme not in ("http", "https") or not host or not is_port(port):
            raise UsageError(
                f"--etcd-endpoints must have the form http(s)://HOST:PORT, got {url!r}"
            )
    if not found:
        raise UsageError("--etcd-endpoints needs at least one URL")
    return found


def _server(text: str) -> tuple[str, int]:
    """Parse ``--server``; the port is 0 if it is omitted."""
    host, colon, port = text.partition(":")
    if not host or "/" in text or (colon and not is_port(port)):
        raise UsageError(f"--server must have the form HOST or HOST:PORT, got {text!r}")
    return host, int(port) if colon else 0
