"""podwire machines token: print or replace the token with which machines join."""

from __future__ import annotations

import os
import sys
from typing import TYPE_CHECKING

from podwire.cli.selection import repeat_name_option
from podwire.cluster.spec.names import check_cluster_name
from podwire.cluster.state.contents import PKI
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.stored import read_record
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.output_file import protect_redirected

if TYPE_CHECKING:
    import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    repeat_name_option(parser)
    parser.add_argument(
        "--new",
        action="store_true",
        help="replace the token; machines that have joined stay in the cluster",
    )


def run(args: argparse.Namespace) -> int:
    from podwire.cluster.multihost.first.directory import TOKEN_VARIABLE
    from podwire.cluster.multihost.link.identity import new_token, read_token

    check_cluster_name(args.name)
    directory = cluster_directory(args.name)
    record = read_record(directory)
    if record is None or record.request.machine is None:
        raise UsageError(
            f"there is no cluster {args.name!r} that other machines can join; start one with "
            "'podwire up --listen HOST'"
        )
    if record.request.first is not None:
        raise UsageError(
            f"only the first machine has the token; run this command on {record.request.first}"
        )
    try:
        protect_redirected(sys.stdout)
        print(new_token(directory / PKI) if args.new else read_token(directory / PKI))
    except BrokenPipeError:
        raise
    except OSError as error:
        raise UsageError(f"{error.filename or directory}: {error.strerror}") from None
    if args.new and os.environ.get(TOKEN_VARIABLE):
        print(
            f"podwire: {TOKEN_VARIABLE} has an old token, with which no machine can join; update "
            "it where it is set (with Helm, in the release's Secret)",
            file=sys.stderr,
        )
    return 0
