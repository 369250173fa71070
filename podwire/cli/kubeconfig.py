"""podwire kubeconfig: print the path of the cluster's kubeconfig, or its text."""

from __future__ import annotations

import re
import sys
from typing import TYPE_CHECKING, Final

import yaml

from podwire.cli.running_cluster import add_name_option
from podwire.cluster.client.status import directory_of
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.output_file import protect_redirected
from podwire.emulator.kube.manifests.writer.documents import write_yaml

if TYPE_CHECKING:
    import argparse

_URL: Final = re.compile(r"https://([^/:\s]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "--raw", action="store_true", help="print the kubeconfig's content instead of its path"
    )
    parser.add_argument(
        "--server",
        metavar="URL",
        help="with --raw: the API server to print, as https://HOST:PORT (default: the file's)",
    )


def run(args: argparse.Namespace) -> int:
    path = directory_of(args.name) / "kubeconfig"
    if args.server is not None and not args.raw:
        raise UsageError("--server requires --raw; the kubeconfig file is never changed")
    if not args.raw:
        print(path)
        return 0
    if args.server is not None and not _URL.fullmatch(args.server):
        raise UsageError(f"--server must have the form https://HOST:PORT, got {args.server!r}")
    try:
        text = path.read_text()
    except FileNotFoundError:
        raise UsageError(f"{path} does not exist yet; has the control plane started?") from None
    protect_redirected(sys.stdout)
    print(text if args.server is None else with_server(text, args.server), end="")
    return 0


def with_server(text: str, server: str) -> str:
    """Return a kubeconfig whose clusters have another URL."""
    document = yaml.safe_load(text)
    for entry in document["clusters"]:
        entry["cluster"]["server"] = server
        # The certificate cannot list the addresses from which a port is forwarded.
        entry["cluster"]["tls-server-name"] = "kubernetes"
    return write_yaml(document)
