"""podwire up: start a cluster, in the foreground or detached."""

from __future__ import annotations

import argparse
import contextlib
import sys
import time
from typing import TYPE_CHECKING, Any, Final

from podwire.agents import networks
from podwire.cli.components.etcd_access import add_etcd_access_options, etcd_access
from podwire.cli.lifecycle.launcher import add_lifetime_options, run_cluster
from podwire.cli.selection import DEFAULTS, shell_cluster
from podwire.cluster.spec.cluster_file import has_name, kubernetes_option, stated_text
from podwire.cluster.spec.names import check_cluster_name
from podwire.cluster.spec.options import FLAGS, ClusterOptions
from podwire.cluster.spec.request import Request, topology_option, with_absolute_files
from podwire.cluster.spec.resumed_request import kept_flags, resuming
from podwire.cluster.spec.topology_field import with_file
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.stored import conflict, has_state, stored_request
from podwire.emulator.base.commands import DEFAULT_CLUSTER, selected_cluster
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.base.imports import importing

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.cluster.spec.cluster_file import ClusterSpec

NAME_HELP: Final = f"name of the cluster (default: the cluster file's, {DEFAULTS})"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_file_argument(parser)
    parser.add_argument(
        "--preset",
        metavar="NAME",
        help=f"use a built-in cluster file instead: {', '.join(networks.PRESETS)}",
    )
    parser.add_argument(
        "--from",
        dest="sources",
        action="append",
        metavar="PATH",
        help="start a new cluster with stand-ins for the workloads of manifests or a dump, and "
        "with their Services and policies; a file, a directory or - (repeatable)",
    )
    parser.add_argument(
        "--build",
        action="store_true",
        help="run the installed kustomize, kubectl or helm on the kustomizations and charts of "
        "--from (default: reject them)",
    )
    parser.add_argument("--name", help=NAME_HELP)
    for option in FLAGS:
        add_flag(parser, option)
        if option == "etcd_endpoints":
            add_etcd_access_options(parser)
    parser.add_argument(
        "--fresh",
        action="store_true",
        help="delete a stopped cluster of this name and start an empty one (default: resume it, "
        "with the settings that are not given again)",
    )
    parser.add_argument(
        "--only-new", action="store_true", help="fail if a stopped cluster has this name"
    )
    parser.add_argument(
        "-d",
        "--detach",
        action="store_true",
        help="run in the background, and return when the cluster is ready (default: run until "
        "Ctrl-C or another signal, which stops the cluster and keeps its data)",
    )
    add_lifetime_options(parser)
    # The mapping of a podwire.Cluster: errors do not name it, and no path is relative to it.
    parser.add_argument("--inline-file", help=argparse.SUPPRESS)
    # A podwire.Cluster waits for DNS itself, and only if its test uses pods.
    parser.add_argument("--no-dns-wait", action="store_true", help=argparse.SUPPRESS)


def add_file_argument(parser: argparse.ArgumentParser) -> None:
    """Add the optional path of a cluster file."""
    parser.add_argument(
        "file",
        nargs="?",
        metavar="cluster.yaml",
        help="the cluster file; options override its fields (default: none)",
    )


def add_flag(parser: argparse.ArgumentParser, option: str, *, fallback: str = "") -> None:
    """Add the flag of a field of ``ClusterOptions``, whose value is stored under that name.

    ``fallback`` names, for the help, a further source of the default after the cluster file.
    """
    flag = FLAGS[option]
    text = flag.help
    if fallback:
        text = text.replace("the cluster file's, ", f"the cluster file's, {fallback}, ")
    form: dict[str, Any] = {"metavar": flag.metavar, "choices": flag.choices, "type": flag.parse}
    if flag.is_switch:
        form = {"action": "store_true" if flag.switch_value else "store_false"}
    if flag.is_negatable:
        form = {"action": argparse.BooleanOptionalAction}
    default = ClusterOptions._field_defaults[option]
    parser.add_argument(flag.name, dest=option, default=default, help=text, **form)
    if option == "topology":
        parser.add_argument(
            "--topology-file",
            metavar="FILE",
            help="take the nodes and their links from GML, GraphML, an edge list or Podwire's "
            "format "
            "(default: the cluster file's topology)",
        )


def topology_of(args: argparse.Namespace, text: str | None) -> dict[str, Any] | None:
    """Return the topology of the flags and the cluster file's ``text``; raises UsageError."""
    option = with_file(args.topology, args.topology_file)
    with name_file_in_errors(args.file):
        return topology_option(option, args.file, text)


def run(args: argparse.Namespace) -> int:
    started_at = time.monotonic()
    if args.sources:
        if args.listen is not None:
            raise UsageError("--from cannot be combined with --listen")
        if isinstance(args.network, networks.NetworkFile):
            raise UsageError("--from cannot be combined with a network from a Python file")
        if args.file == "-" and "-" in args.sources:
            raise UsageError("--from: standard input already is the cluster file; pass a path")
        from podwire.cli.lifecycle.up_from import run_from

        return run_from(_request(args), args, started_at)
    if args.build:
        raise UsageError("--build requires --from")
    with importing("podwire.agents.pod_network"):
        given = _request(args)
        request, spec = _resumed_or_new(given, args)
    return run_cluster(
        request,
        spec,
        args,
        started_at,
        fresh=args.fresh,
        detach=args.detach,
        only_new=args.only_new,
        awaits_dns=not args.no_dns_wait,
        kept=kept_flags(given, request),
    )


def _resumed_or_new(given: Request, args: argparse.Namespace) -> tuple[Request, ClusterSpec]:
    """Return what to start: the user's request, completed by a stored cluster's settings."""
    with name_file_in_errors(args.file):
        name = given.name or stated_text(given.text, "name") or DEFAULT_CLUSTER
        check_cluster_name(name)
    directory = ClusterDirectory(name)
    stored = None if args.fresh or args.only_new else stored_request(directory.path)
    if stored is None and not (args.fresh or args.only_new) and has_state(directory.path):
        # The earliest releases stored no record.
        given = given._replace(policies_by_default=False)
    if stored is None or directory.is_running():
        with name_file_in_errors(args.file):
            return given, given.spec()
    request = resuming(given, stored)
    try:
        return request, request.spec()
    except UsageError as error:
        with name_file_in_errors(args.file):
            given.spec()  # its own errors are no reason for --fresh
        raise conflict(directory.path, f"cannot resume with these settings ({error})") from None


def request_of(args: argparse.Namespace) -> tuple[Request, ClusterSpec]:
    """Return the request of the file and the options, and its spec; a UsageError names the file."""
    request = _request(args)
    with name_file_in_errors(args.file):
        return request, request.spec()


def _request(args: argparse.Namespace) -> Request:
    if args.preset is not None and args.file is not None:
        raise UsageError("--preset cannot be combined with a cluster file")
    path = args.inline_file or args.file
    text = read_file(path) if args.preset is None else networks.preset_text(args.preset, args.era)
    request = Request(
        text,
        name_override(args.name, args.file, text),
        etcd_access=with_absolute_files(etcd_access(args)),
        **{option: getattr(args, option) for option in FLAGS},
    )
    with name_file_in_errors(args.file):
        request = request._replace(kubernetes=kubernetes_option(args.kubernetes, args.file, text))
    request = request._replace(topology=topology_of(args, text))
    if args.listen is None and args.machine is not None:
        raise UsageError("--machine requires --listen")
    if args.listen is not None:
        from podwire.cli.machines.listen_options import with_listen

        with name_file_in_errors(args.file):
            name = request._replace(machine="").spec().name
        request = with_listen(request, name, args.listen, args.machine, fresh=args.fresh)
    return request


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
