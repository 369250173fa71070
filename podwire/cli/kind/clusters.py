"""Creates and deletes the clusters of ``podwire kind``."""

from __future__ import annotations

import argparse
import contextlib
import io
import os
import socket
import time
from typing import TYPE_CHECKING

from podwire.cli.kind import kubeconfig
from podwire.cli.kind.images import KIND_IMAGES, can_be_real, release_layers
from podwire.cli.kind.ownership import kind_clusters
from podwire.cli.lifecycle import launcher, up
from podwire.cli.lifecycle.down import end_cluster
from podwire.cluster.spec.kind_config import decoder
from podwire.cluster.spec.kind_config.translation import ONE_VERSION, Translation
from podwire.cluster.spec.kind_origin import marker
from podwire.cluster.spec.request import Request
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.stored import has_state, how_to_go_on, read_record
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.textfile import read_text_file
from podwire.emulator.host.oci.node_images import NODE_IMAGES

if TYPE_CHECKING:
    from collections.abc import Callable


def create(args: argparse.Namespace, log: Callable[[str], None]) -> str:
    """Start the cluster that ``kind create cluster`` describes; returns its name.

    Raises UsageError for a configuration that kind rejects or that cannot be emulated.
    """
    translation = _translate(args.config or None, args.name or os.environ.get("KIND_CLUSTER_NAME"))
    images = KIND_IMAGES if can_be_real() else ""  # jobs load the image that they test
    request = Request(text=marker(translation.name) + images + translation.text())
    with up.name_file_in_errors(args.config or None):
        spec = request.spec()
    _check_name_is_free(spec.name, args.kubeconfig)
    kubeconfig.check(kubeconfig.target(args.kubeconfig), spec.name)
    log(f'Creating cluster "{spec.name}" ...')
    image = [f"--image {args.image}: {ONE_VERSION}"] if args.image else []
    for line in (*translation.warnings, *image, *translation.chosen):
        log(f" • {line}")
    options = argparse.Namespace(ttl=None, with_parent=False)
    with contextlib.redirect_stdout(io.StringIO()):  # kind prints different messages
        # Not fresh: a cluster that was stored since the check above must not be wiped either.
        code = launcher.run_cluster(
            request, spec, options, time.monotonic(), fresh=False, detach=True
        )
    if code:
        raise PodwireError(f"failed to create cluster {spec.name!r} (exit code {code})")
    log(" ✓ 1 node is ready" if len(spec.nodes) == 1 else f" ✓ {len(spec.nodes)} nodes are ready")
    return spec.name


def _translate(path: str | None, name: str | None) -> Translation:
    text = None if path is None else read_text_file(path)
    with up.name_file_in_errors(path), contextlib.ExitStack() as reserved:

        def free_port(address: str, protocol: str) -> int:
            # The sockets stay open until all ports are chosen, so that they differ.
            kind = socket.SOCK_DGRAM if protocol == "udp" else socket.SOCK_STREAM
            probe = reserved.enter_context(socket.socket(socket.AF_INET, kind))
            try:
                probe.bind((address, 0))
            except OSError as error:
                raise UsageError(
                    f"{address} is not an address of the host ({error.strerror}); change "
                    "apiServerAddress or listenAddress"
                ) from None
            return int(probe.getsockname()[1])

        config = decoder.decode(decoder.HEADER) if text is None else decoder.parse(text)
        translation = Translation({**config, "name": name or config["name"]}, free_port)
        if lines := translation.unsupported:
            raise UsageError("\n  ".join(("this cluster cannot be emulated:", *lines)))
    return translation


def exists(name: str) -> bool:
    """True if a cluster of this valid name runs or is stored, regardless of its creator."""
    directory = ClusterDirectory(name)
    path = directory.path
    return directory.is_running() or has_state(path) or read_record(path) is not None


def _check_name_is_free(name: str, kubeconfig_option: str | None) -> None:
    if not exists(name):
        return
    directory = ClusterDirectory(name)
    hints = []
    if name not in kind_clusters(kubeconfig.paths(kubeconfig_option)):
        hints.append("it was not created by 'podwire kind', so choose another --name")
    if not directory.is_running():
        hints.append(f"it is stopped: {how_to_go_on(directory.path)}")
    problem = (
        f'failed to create cluster: node(s) already exist for a cluster with the name "{name}"'
    )
    raise PodwireError("; ".join((problem, *hints)))


def delete(name: str) -> None:
    """Remove a running or stopped cluster with all its files."""
    directory = ClusterDirectory(name)
    has_images = (directory.path / NODE_IMAGES).exists()
    end_cluster(directory)
    directory.remove_leftovers()
    directory.remove_kept_logs()
    if has_images:
        release_layers()


def nodes_of(name: str) -> list[str]:
    """The names of the nodes of a running or stopped cluster."""
    record = read_record(cluster_directory(name))
    return [] if record is None else [node.name for node in record.request.spec().nodes]
