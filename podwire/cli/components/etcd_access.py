"""Options for authentication to an external etcd, named like etcdctl's."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

from podwire.etcd.core.access import EtcdAccess

if TYPE_CHECKING:
    import argparse

PASSWORD_VARIABLE: Final = "PODWIRE_ETCD_PASSWORD"


def add_etcd_access_options(parser: argparse.ArgumentParser) -> None:
    group = parser.add_argument_group("authentication to --etcd-endpoints, as with etcdctl")
    group.add_argument(
        "--user",
        default="",
        metavar="NAME[:PASSWORD]",
        help="etcd user name, optionally with the password (default: no authentication)",
    )
    group.add_argument(
        "--password", default="", help="password of the etcd user, unless --user includes it"
    )
    group.add_argument(
        "--cacert",
        default="",
        metavar="FILE",
        help="CA bundle that verifies etcd's certificate (default: the system's)",
    )
    group.add_argument(
        "--cert", default="", metavar="FILE", help="TLS client certificate (default: none)"
    )
    group.add_argument(
        "--key", default="", metavar="FILE", help="private key of the TLS client certificate"
    )


def etcd_access(args: argparse.Namespace, *, keeps_variable: bool = False) -> EtcdAccess:
    """The values of the options; raises UsageError if they contradict each other."""
    password = os.environ.get(PASSWORD_VARIABLE, "")
    if not keeps_variable:
        # The cluster's processes, and the programs that they start, do not inherit the password.
        os.environ.pop(PASSWORD_VARIABLE, None)
    if args.user and ":" not in args.user and not args.password:
        args.password = password
    return EtcdAccess.parse(args.user, args.password, args.cacert, args.cert, args.key)
