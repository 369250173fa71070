"""The subcommands of kind 0.2x, their options and what they print.

Sources: kind's pkg/cmd and pkg/cluster.  What an emulated cluster cannot have is rejected with the
reason, or gets a warning.  The subcommands see only the clusters that ``create cluster`` made.
"""

from __future__ import annotations

import argparse
import functools
import os
import shlex
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from podwire.cli.kind import clusters, kubeconfig
from podwire.cli.kind.images import (
    Destination,
    destination,
    load_image_archive,
    load_images,
)
from podwire.cli.kind.logs import export_logs
from podwire.cli.kind.ownership import kind_clusters
from podwire.cluster.client.status import reject_other_version
from podwire.cluster.spec.kind_config.validation import DEFAULT_NAME
from podwire.cluster.spec.names import check_cluster_name
from podwire.cluster.state.home import cluster_directory
from podwire.emulator.base.commands import selected_cluster
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.output_file import protect_redirected
from podwire.emulator.base.go.durations import parse_duration_s

if TYPE_CHECKING:
    from collections.abc import Callable


def log(args: argparse.Namespace, text: str) -> None:
    """Print a line of progress, where kind prints it."""
    if not args.quiet:
        print(text, file=sys.stderr, flush=True)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    """Add kind's subcommands."""
    _add_common(parser)
    parser.set_defaults(quiet=False, verbosity=0)
    subcommands = parser.add_subparsers(metavar="SUBCOMMAND", required=True)
    _add_create(subcommands)
    _add_delete(subcommands)
    _add_get(subcommands)
    _add_export(subcommands)
    _add_load(subcommands)
    _add(subcommands, "version", "print the version", _version)


def run(args: argparse.Namespace) -> int:
    """Run the chosen subcommand."""
    if args.verbosity > 0:
        log(args, "--verbosity: not emulated; see 'podwire logs' for details")
    code: int = args.run_kind(args)
    return code


def _add_common(parser: argparse.ArgumentParser) -> None:
    """Add the options of every level; without defaults, which would undo an outer level's."""
    add = functools.partial(parser.add_argument, default=argparse.SUPPRESS)
    add("-q", "--quiet", action="store_true", help="print only errors")
    add(
        "-v",
        "--verbosity",
        type=int,
        help="accepted for compatibility, not emulated; see 'podwire logs' for details",
    )


def _duration(text: str) -> str:
    if parse_duration_s(text) is None:
        raise argparse.ArgumentTypeError(f"{text!r} is not a duration, such as 60s or 5m")
    return text


def _add(
    subcommands: argparse._SubParsersAction[argparse.ArgumentParser],
    name: str,
    text: str,
    function: Callable[[argparse.Namespace], int],
    *aliases: str,
) -> argparse.ArgumentParser:
    parser = subcommands.add_parser(name, help=text, aliases=aliases)
    _add_common(parser)
    parser.set_defaults(run_kind=function)
    return parser


def _add_name(parser: argparse.ArgumentParser) -> None:
    default = os.environ.get("KIND_CLUSTER_NAME") or DEFAULT_NAME
    parser.add_argument(
        "-n",
        "--name",
        default=default,
        help=f"name of the cluster (default: $KIND_CLUSTER_NAME, or {DEFAULT_NAME})",
    )


def _group(
    subcommands: argparse._SubParsersAction[argparse.ArgumentParser], name: str, text: str
) -> argparse._SubParsersAction[argparse.ArgumentParser]:
    parser = subcommands.add_parser(name, help=text)
    _add_common(parser)
    return parser.add_subparsers(metavar="WHAT", required=True)


# -- create and delete -----------------------------------------------------------------------------


def _add_create(subcommands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    group = _group(subcommands, "create", "create a cluster")
    parser = _add(group, "cluster", "create a cluster", _create)
    parser.add_argument(
        "-n",
        "--name",
        help="name of the cluster (default: $KIND_CLUSTER_NAME, the configuration file's, or kind)",
    )
    parser.add_argument(
        "--config",
        metavar="FILE",
        help="kind configuration file, or '-' for standard input (default: a single node)",
    )
    parser.add_argument(
        "--image",
        metavar="IMAGE",
        help="node image; accepted with a warning, because Podwire emulates one Kubernetes version",
    )
    parser.add_argument(
        "--kubeconfig",
        metavar="FILE",
        help="kubeconfig to add the cluster to (default: $KUBECONFIG, or ~/.kube/config)",
    )
    parser.add_argument(
        "--wait",
        metavar="TIME",
        type=_duration,
        help="a duration such as 60s, accepted for compatibility: the command always waits until "
        "the nodes are ready",
    )
    parser.add_argument(
        "--retain",
        action="store_true",
        help="accepted for compatibility: the logs of a failed start are always kept",
    )


def _create(args: argparse.Namespace) -> int:
    name = clusters.create(args, lambda text: log(args, text))
    path = kubeconfig.target(args.kubeconfig)
    context = kubeconfig.add(path, name, cluster_directory(name) / "kubeconfig")
    log(args, f'Set kubectl context to "{context}"')
    where = f" --kubeconfig {shlex.quote(str(path))}" if args.kubeconfig else ""
    log(
        args,
        f"You can now use your cluster with:\n\nkubectl cluster-info --context {context}{where}",
    )
    return 0


def _add_delete(subcommands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    group = _group(subcommands, "delete", "delete clusters")
    one = _add(group, "cluster", "delete a cluster", _delete_one)
    _add_name(one)
    one.set_defaults(name=None)
    several = _add(group, "clusters", "delete several clusters", _delete_several)
    several.add_argument(
        "-A", "--all", action="store_true", help="delete all clusters that 'podwire kind' created"
    )
    several.add_argument("names", metavar="NAME", nargs="*", help="names of the clusters to delete")
    for parser in (one, several):
        parser.add_argument(
            "--kubeconfig",
            metavar="FILE",
            help="kubeconfig to remove the cluster from (default: $KUBECONFIG, or ~/.kube/config)",
        )


def _delete_one(args: argparse.Namespace) -> int:
    name = (os.environ.get("KIND_CLUSTER_NAME") or None) if args.name is None else args.name
    if name is None:
        name, selected = DEFAULT_NAME, selected_cluster()
        if name != selected and {name, selected} <= {*_clusters(args)}:
            raise UsageError(
                f'this shell uses cluster "{selected}", but kind\'s default is "{name}"; choose '
                "the one to delete with --name"
            )
    log(args, f'Deleting cluster "{name}" ...')
    _delete(args, name)
    return 0


def _delete_several(args: argparse.Namespace) -> int:
    if not (args.all or args.names):
        raise UsageError("no cluster names provided; name some, or use --all")
    deleted, errors = [], []
    for name in _clusters(args) if args.all else args.names:
        try:
            if _delete(args, name):
                deleted.append(name)
        except PodwireError as error:
            errors.append(f'failed to delete cluster "{name}": {error}')
    log(args, f"Deleted clusters: {_quoted(deleted)}")
    if errors:
        raise PodwireError("\n".join(errors))
    return 0


def _delete(args: argparse.Namespace, name: str) -> bool:
    """Delete a cluster, if it exists, and its kubeconfig entries; False if it is not kind's."""
    if name in _clusters(args):
        nodes = clusters.nodes_of(name)
        clusters.delete(name)
        log(args, f"Deleted nodes: {_quoted(nodes)}")
    elif _is_foreign(name):
        log(args, f"{_not_ours(name)} and is left alone; 'podwire down --name {name}' removes it")
        return False
    for path in kubeconfig.remove(kubeconfig.paths(args.kubeconfig), name):
        log(args, f'Kept the entries "kind-{name}" in {path}: Podwire did not write them')
    return True


def _clusters(args: argparse.Namespace) -> list[str]:
    """The only clusters that the subcommands see."""
    option = getattr(args, "kubeconfig", None)
    return kind_clusters(kubeconfig.paths(None) + ([Path(option)] if option else []))


def _is_foreign(name: str) -> bool:
    """Whether a name that is not among ``_clusters`` belongs to another cluster."""
    try:
        check_cluster_name(name)
    except UsageError:
        return False
    return clusters.exists(name)


def _not_ours(name: str) -> str:
    return f"cluster \"{name}\" was not created by 'podwire kind'"


def _directory(args: argparse.Namespace) -> Path:
    """The directory of the cluster ``--name``; raises UsageError unless it is one of kind's."""
    if args.name in _clusters(args):
        return cluster_directory(args.name)
    hint = _not_ours(args.name) if _is_foreign(args.name) else "see 'podwire kind get clusters'"
    raise UsageError(f'no nodes found for cluster "{args.name}": {hint}')


def _quoted(names: list[str]) -> str:
    return "[" + " ".join(f'"{name}"' for name in names) + "]"


# -- get and export --------------------------------------------------------------------------------


def _add_get(subcommands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    group = _group(subcommands, "get", "list clusters or nodes, or print a kubeconfig")
    _add(group, "clusters", "list the clusters", _get_clusters)
    nodes = _add(group, "nodes", "list the nodes of a cluster", _get_nodes)
    _add_name(nodes)
    nodes.add_argument(
        "-A", "--all-clusters", action="store_true", help="list the nodes of all clusters"
    )
    config = _add(group, "kubeconfig", "print the kubeconfig", _get_kubeconfig)
    _add_name(config)
    config.add_argument(
        "--internal",
        action="store_true",
        help="use the API server's in-cluster address instead of its host address",
    )


def _get_clusters(args: argparse.Namespace) -> int:
    names = _clusters(args)
    if not names:
        log(args, "No kind clusters found.")
    for name in names:
        print(name)
    return 0


def _get_nodes(args: argparse.Namespace) -> int:
    wanted = [name for name in _clusters(args) if args.all_clusters or name == args.name]
    nodes = [node for name in wanted for node in clusters.nodes_of(name)]
    if not nodes:
        which = "for any cluster" if args.all_clusters else f'found for cluster "{args.name}"'
        log(args, f"No kind nodes {which}.")
    for node in nodes:
        print(node)
    return 0


def _get_kubeconfig(args: argparse.Namespace) -> int:
    text = kubeconfig.text(args.name, _directory(args) / "kubeconfig", internal=args.internal)
    protect_redirected(sys.stdout)
    print(text, end="")
    return 0


def _add_export(subcommands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    group = _group(subcommands, "export", "export the kubeconfig or the logs")
    config = _add(group, "kubeconfig", "add the cluster to a kubeconfig", _export_kubeconfig)
    _add_name(config)
    config.add_argument(
        "--kubeconfig",
        metavar="FILE",
        help="kubeconfig to add the cluster to (default: $KUBECONFIG, or ~/.kube/config)",
    )
    config.add_argument(
        "--internal",
        action="store_true",
        help="use the API server's in-cluster address instead of its host address",
    )
    logs = _add(group, "logs", "copy the logs to a directory", _export_logs)
    _add_name(logs)
    logs.add_argument(
        "folder",
        metavar="DIRECTORY",
        nargs="?",
        help="the destination (default: a new temporary directory)",
    )


def _export_kubeconfig(args: argparse.Namespace) -> int:
    path = kubeconfig.target(args.kubeconfig)
    source = _directory(args) / "kubeconfig"
    context = kubeconfig.add(path, args.name, source, internal=args.internal)
    log(args, f'Set kubectl context to "{context}"')
    return 0


def _export_logs(args: argparse.Namespace) -> int:
    source = _directory(args) / "logs"
    folder = Path(args.folder or tempfile.mkdtemp(prefix="kind-"))
    log(args, f'Exporting logs for cluster "{args.name}" to:')
    export_logs(source, folder)
    print(folder)
    return 0


# -- load ------------------------------------------------------------------------------------------


def _add_load(subcommands: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    group = _group(subcommands, "load", "load images")
    images = _add(
        group, "docker-image", "load images from the local Docker or Podman", _load_images
    )
    images.add_argument("images", metavar="IMAGE", nargs="+", help="names of the images")
    archive = _add(group, "image-archive", "load images from an archive", _load_archive)
    archive.add_argument("archive", metavar="FILE", help="a 'docker save' archive or OCI layout")
    for parser in (images, archive):
        _add_name(parser)
        parser.add_argument(
            "--nodes",
            action="append",
            help="comma-separated names of the nodes that get the images (default: all nodes)",
        )


def _destination(args: argparse.Namespace) -> Destination:
    """The cluster and the nodes that get the images."""
    reject_other_version(args.name)
    directory, known = _directory(args), set(clusters.nodes_of(args.name))
    wanted = {name for each in args.nodes or () for name in each.split(",") if name}
    if unknown := wanted - known:
        raise UsageError(f"unknown node: \"{min(unknown)}\"; see 'podwire kind get nodes'")
    return destination(directory, () if wanted == known else sorted(wanted))


def _load_images(args: argparse.Namespace) -> int:
    for line in load_images(_destination(args), args.images):
        log(args, line)
    return 0


def _load_archive(args: argparse.Namespace) -> int:
    for line in load_image_archive(_destination(args), Path(args.archive)):
        log(args, line)
    return 0


def _version(args: argparse.Namespace) -> int:
    from importlib.metadata import PackageNotFoundError, version

    try:
        number = version("podwire")
    except PackageNotFoundError:  # a checkout
        number = "0"
    print(f"kind (emulated by podwire {number})")
    return 0
