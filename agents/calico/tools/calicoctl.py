"""podwire calicoctl: runs calicoctl on a cluster whose network is Calico.

All arguments after podwire's own options go to calicoctl, also ``--help``.
"""

from __future__ import annotations

import argparse
import functools
import sys
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.output_file import write_output_file
from podwire.emulator.base.files.textfile import read_text_file

if TYPE_CHECKING:
    from podwire.agents.pod_network import Cluster
    from podwire.etcd.core.access import EtcdAccess


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--node",
        metavar="NODE",
        default="",
        help="node on which calicoctl runs (default: the first)",
    )
    parser.add_argument(
        "--password", default="", help="password of the cluster's etcd user, if any"
    )
    parser.add_argument(
        "argv", metavar="ARGS", nargs=argparse.REMAINDER, help="calicoctl's arguments; try --help"
    )


async def run(args: argparse.Namespace, cluster: Cluster) -> int:
    """Run calicoctl on a node; returns its exit code."""
    import random

    from podwire.agents.calico.ctl.bird_socket import query_bird
    from podwire.agents.calico.ctl.commands import Console
    from podwire.agents.calico.ctl.main import Environment, run_calicoctl
    from podwire.agents.calico.store.datastore import EtcdDatastore
    from podwire.emulator.base.clock import real_clock
    from podwire.etcd.client import EtcdClient, EtcdError

    argv = args.argv[1:] if args.argv[:1] == ["--"] else args.argv
    status = await cluster.status()
    node = _node(status, cluster.name, args.node)

    bird = functools.partial(query_bird, node["bird_ctl"])
    bird6 = functools.partial(query_bird, node["bird6_ctl"]) if "bird6_ctl" in node else None
    families = tuple(node.get("ip_versions", (4,)))

    console = Console(_out, _err, read_text_file, _write)
    access = _access(status["etcd"], args.password)
    try:
        async with EtcdClient(status["etcd"]["endpoints"], access=access) as client:
            env = Environment(
                EtcdDatastore(client), real_clock(), random.Random(), console, bird, bird6, families
            )
            return await run_calicoctl(argv, env)
    except EtcdError as error:
        raise UsageError(f"etcd of cluster {cluster.name!r}: {error}") from None


def _node(status: dict[str, Any], cluster: str, name: str) -> dict[str, Any]:
    """The node to run on; raises UsageError if it is unknown or the cluster has no Calico."""
    nodes: list[dict[str, Any]] = status["nodes"]
    if not any("bird_ctl" in node for node in nodes):
        network = status.get("network") or "another"
        raise UsageError(
            f"cluster {cluster!r} does not use Calico (its network is {network}); start one that "
            "does with 'podwire up --preset calico'"
        )
    for node in nodes:
        if name in ("", node["name"]):
            return node
    names = ", ".join(node["name"] for node in nodes)
    raise UsageError(f"unknown node {name!r} (available: {names})")


def _access(etcd: dict[str, Any], password: str) -> EtcdAccess:
    from podwire.etcd.core.access import EtcdAccess

    known = {name: etcd.get(name, "") for name in ("user", "cacert", "cert", "key")}
    if known["user"] and not password:
        raise UsageError(
            f"--password is required: the cluster's etcd uses the user {known['user']!r}"
        )
    return EtcdAccess.parse(password=password if known["user"] else "", **known)


def _out(text: str) -> None:
    sys.stdout.write(text)


def _err(text: str) -> None:
    sys.stderr.write(text)


def _write(name: str, text: str) -> None:
    try:
        write_output_file(name, text.encode())
    except OSError as error:
        raise UsageError(f"{name}: {error.strerror or error}") from None
