"""podwire join: run a host program in the network of a pod or node."""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

from podwire.cli import user_shell
from podwire.cli.selection import add_name_option
from podwire.cluster.client.pod_namespace import join
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.host.linux.program import (
    NOT_EXECUTABLE,
    NOT_FOUND,
    ProgramEnd,
    run_program,
    without_proxies,
)

if TYPE_CHECKING:
    import argparse
    from collections.abc import Mapping, Sequence

    from podwire.cluster.client.pod_namespace import Connection
    from podwire.emulator.host.linux.program import Joined


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_name_option(parser)
    parser.add_argument(
        "-n", "--namespace", default="default", help="namespace of the pod (default: default)"
    )
    parser.add_argument(
        "target",
        metavar="POD|NODE",
        help="the pod, node or router whose network the program joins; deploy/NAME selects one of "
        "its pods",
    )
    parser.add_argument(
        "argv",
        metavar="CMD",
        nargs="*",
        help="the command and its arguments (default: $SHELL, or /bin/sh)",
    )


def run(args: argparse.Namespace) -> int:
    target = args.target
    if "/" in target:
        target = _find_pod(args.name, target, args.namespace)
    connection, place = join(args.name, target, args.namespace)
    argv = args.argv or [user_shell.default_shell(os.environ)]
    if not user_shell.is_shell(argv):
        return run_in(connection, place, argv, "join").code
    from podwire.cli.joined_shell import prepared

    with prepared(args.name, argv) as shell:
        return run_in(connection, place, shell.argv, "join", shell.env).code


def _find_pod(cluster: str, name: str, namespace: str) -> str:
    """Query the API server for the pod that a name such as ``deploy/web`` selects."""
    # Imported for such names alone, as programs are to start quickly.
    import asyncio

    from podwire.cluster.client.status import check_api_server, fetch_status
    from podwire.emulator.kube.client.config import KubeConfig
    from podwire.emulator.kube.client.pod_references import find_pod
    from podwire.emulator.kube.client.rest import RestClient

    async def ask() -> str:
        status = await fetch_status(cluster)
        check_api_server(status)
        config = KubeConfig.from_file(status["kubeconfig"])
        async with RestClient(config, user_agent="podwire-join") as client:
            return await find_pod(client, name, namespace)

    return asyncio.run(ask())


def run_in(
    connection: Connection,
    place: Joined,
    argv: Sequence[str],
    subcommand: str,
    environ: Mapping[str, str] = os.environ,
) -> ProgramEnd:
    """Run a program where ``connection`` has joined; report if its network disappears.

    The program's errors have the exit codes of a shell.
    """
    env = without_proxies(environ, subcommand)
    try:
        end = run_program(argv, env, place, connection.fileno())
    except FileNotFoundError as error:
        return _exec_failed(error, subcommand, NOT_FOUND)
    except PermissionError as error:
        return _exec_failed(error, subcommand, NOT_EXECUTABLE)
    except OSError as error:
        raise PodwireError(f"{error.filename}: {error.strerror}") from None
    if end.lost:
        message, _ = connection.read()
        what = f"{connection.node}, its node," if message is None else message["gone"]
        print(f"podwire {subcommand}: {what} is gone", file=sys.stderr)
    return end


def _exec_failed(error: OSError, subcommand: str, code: int) -> ProgramEnd:
    print(f"podwire {subcommand}: {error.filename}: {error.strerror}", file=sys.stderr)
    return ProgramEnd(code)
