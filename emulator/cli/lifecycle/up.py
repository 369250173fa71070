"""podwire up: start a cluster, in the foreground or detached."""

from __future__ import annotations

import argparse
import contextlib
import json
import sys
import time
from typing import TYPE_CHECKING, Any

from podwire.agents import networks
from podwire.emulator.base.commands import DEFAULT_CLUSTER, selected_cluster
from podwire.emulator.base.eras import ERAS
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.imports import importing
from podwire.emulator.cli.components.etcd_access import add_etcd_access_options, etcd_access
from podwire.emulator.cli.lifecycle.running import add_lifetime_options, run_cluster
from podwire.emulator.cli.selection import DEFAULTS, shell_cluster
from podwire.emulator.cluster.spec.cluster_file import CONTROL_TRAFFIC, has_name
from podwire.emulator.cluster.spec.ip_families import IP_FAMILIES
from podwire.emulator.cluster.spec.request import Request, with_absolute_files

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.emulator.cluster.spec.cluster_file import ClusterSpec


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "file",
        nargs="?",
        metavar="cluster.yaml",
        help="the cluster file; options override its fields (default: none)",
    )
    parser.add_argument(
        "--preset",
        metavar="NAME",
        help=f"use a built-in cluster file instead: {', '.join(networks.PRESETS)}",
    )
    parser.add_argument(
        "--name", help=f"name of the cluster (default: the cluster file's, {DEFAULTS})"
    )
    parser.add_argument(
        "--nodes", type=int, metavar="N", help="number of nodes (default: the cluster file's, or 3)"
    )
    parser.add_argument(
        "--racks",
        type=_racks,
        metavar="N",
        help="number of racks, each with a router, below two spines; or the cluster file's list "
        "as JSON (default: the cluster file's, or none)",
    )
    parser.add_argument(
        "--clients",
        type=int,
        metavar="N",
        help="number of machines outside the cluster, client-0 and so on (default: the cluster "
        "file's, or 0)",
    )
    parser.add_argument(
        "--zones",
        type=_zones,
        metavar="N[:DELAY]",
        help="number of zones that the nodes are assigned to in turn, and optionally the latency "
        "between zones, such as 2:10ms (default: the cluster file's, or none)",
    )
    parser.add_argument(
        "--network",
        metavar="NAME",
        help=f"pod network: {', '.join(networks.NAMES)} (default: the cluster file's, or "
        f"{networks.DEFAULT})",
    )
    add_ip_family_option(parser)
    parser.add_argument(
        "--pod-cidr",
        metavar="PREFIX",
        help="address range for pods, such as 10.244.0.0/16, or one per IP family with a comma "
        "(default: the cluster file's, or the pod network's)",
    )
    parser.add_argument(
        "--etcd-endpoints",
        metavar="URLS",
        help="comma-separated URLs of an external etcd (default: start the built-in etcd)",
    )
    add_etcd_access_options(parser)
    parser.add_argument(
        "--listen",
        metavar="HOST[:PORT]",
        help="let other machines join at this address (default port: 6444; '[::]' is every IPv4 "
        "and IPv6 address); the join token is PODWIRE_TOKEN, or a random one",
    )
    parser.add_argument(
        "--machine",
        metavar="NAME",
        help="name of this machine in a cluster with --listen (default: the host name)",
    )
    add_open_option(parser)
    parser.add_argument(
        "--era",
        choices=tuple(ERAS),
        help="emulate the node software of this period (default: the cluster file's, or modern)",
    )
    parser.add_argument(
        "--no-dns", dest="dns", action="store_false", default=None, help="do not run cluster DNS"
    )
    parser.add_argument(
        "--rbac",
        action="store_true",
        help="enforce RBAC roles and bindings (default: authenticated clients may do everything)",
    )
    parser.add_argument(
        "--system-pods",
        action="store_true",
        help="run kube-proxy and the network's daemons as DaemonSets, with logs and ConfigMaps",
    )
    parser.add_argument(
        "--images",
        type=parse_fields,
        metavar="FIELD=VALUE,...",
        help="override fields of the cluster file's images, such as source=local, or "
        "unknown=stand-in to replace unavailable images with idle stand-ins",
    )
    parser.add_argument(
        "--timings",
        type=parse_fields,
        metavar="FIELD=VALUE,...",
        help="override fields of the cluster file's timings, such as notReadyAfter=2s",
    )
    parser.add_argument(
        "--control-traffic",
        choices=CONTROL_TRAFFIC,
        help="how nodes reach the API server and etcd: over the emulated network (emulated), or "
        "over host sockets (host), which starts faster (default: auto, which is emulated for up "
        "to 5 nodes)",
    )
    parser.add_argument(
        "--fresh",
        action="store_true",
        help="delete a stopped cluster of this name and start an empty one (default: resume it)",
    )
    parser.add_argument(
        "--only-new", action="store_true", help="fail if a stopped cluster has this name"
    )
    parser.add_argument(
        "-d",
        "--detach",
        action="store_true",
        help="run in the background, and return when the cluster is ready",
    )
    add_lifetime_options(parser)


def _racks(text: str) -> int | list[Any]:
    try:
        return list(json.loads(text)) if text.startswith("[") else int(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"expected N or a JSON list, got {text!r}") from None


def _zones(text: str) -> int | dict[str, Any]:
    count, colon, delay = text.partition(":")
    try:
        return {"count": int(count), "delay": delay} if colon else int(count)
    except ValueError:
        raise argparse.ArgumentTypeError(f"expected N or N:DELAY, got {text!r}") from None


def parse_fields(text: str) -> dict[str, Any]:
    """Parse ``FIELD=VALUE,...``, or a JSON object, whose values can also be lists."""
    try:
        if text.startswith("{"):
            return dict(json.loads(text))
        return dict(each.split("=", 1) for each in text.split(","))
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"expected FIELD=VALUE,... or a JSON object, got {text!r}"
        ) from None


def add_ip_family_option(parser: argparse.ArgumentParser) -> None:
    """Add the option that overrides ``ipFamily``."""
    parser.add_argument(
        "--ip-family",
        choices=tuple(IP_FAMILIES),
        help="IP families of pods and Services; the host needs no IPv6 (default: the cluster "
        "file's, or ipv4)",
    )


def add_open_option(parser: argparse.ArgumentParser) -> None:
    """Add the option that turns the guard off."""
    parser.add_argument(
        "--open",
        action="store_true",
        help="allow other users of the host to connect to etcd and the other unauthenticated ports",
    )


def run(args: argparse.Namespace) -> int:
    started_at = time.monotonic()
    with importing("podwire.agents.pod_network"):
        request, spec = request_of(args)
    return run_cluster(
        request,
        spec,
        args,
        started_at,
        fresh=args.fresh,
        detach=args.detach,
        only_new=args.only_new,
    )


def request_of(args: argparse.Namespace) -> tuple[Request, ClusterSpec]:
    """The cluster file with the options, and what they mean; a UsageError names the file."""
    if args.preset is not None and args.file is not None:
        raise UsageError("--preset cannot be combined with a cluster file")
    text = (
        read_file(args.file) if args.preset is None else networks.preset_text(args.preset, args.era)
    )
    endpoints = tuple(filter(None, (args.etcd_endpoints or "").split(",")))
    request = Request(
        text,
        name_override(args.name, args.file, text),
        args.nodes,
        args.network,
        args.pod_cidr,
        endpoints,
        with_absolute_files(etcd_access(args)),
        args.open,
        args.dns,
        args.era,
        args.rbac,
        args.control_traffic,
        args.clients,
        args.zones,
        racks=args.racks,
        system_pods=args.system_pods,
        timings=args.timings,
        images=args.images,
        ip_family=args.ip_family,
    )
    if args.listen is None and args.machine is not None:
        raise UsageError("--machine requires --listen")
    if args.listen is not None:
        from podwire.emulator.cli.machines.listen_options import with_listen

        with name_file_in_errors(args.file):
            name = request._replace(machine="").spec().name
        request = with_listen(request, name, args.listen, args.machine, fresh=args.fresh)
    with name_file_in_errors(args.file):
        return request, request.spec()


def name_override(option: str | None, path: str | None, text: str | None) -> str | None:
    """Return the option's name, None if the cluster file has one, or else the shell's cluster."""
    if option or selected_cluster() == DEFAULT_CLUSTER:
        return option
    with name_file_in_errors(path):
        if has_name(text):
            return None
    return shell_cluster()


def read_file(path: str | None) -> str | None:
    """The text of a cluster file, None without a path; a UsageError names the file."""
    if path is None:
        return None
    text = read_text_file(path)
    from podwire.emulator.base.files.yamltext import repeated_key

    if where := repeated_key(text):
        print(f"podwire: {path}: {where}; the last value is used", file=sys.stderr)
    return text


@contextlib.contextmanager
def name_file_in_errors(path: str | None) -> Iterator[None]:
    """Put the name of the cluster file in front of the messages of UsageErrors."""
    try:
        yield
    except UsageError as error:
        if path is None:
            raise
        raise UsageError(f"{path}: {error}") from None
