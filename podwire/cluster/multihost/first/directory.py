"""Prepares the first machine's directory: its certificate, the join token and the roster."""

from __future__ import annotations

import functools
import os
import sys
from typing import TYPE_CHECKING, Final

from podwire.cluster.multihost.core.admission import Admission
from podwire.cluster.multihost.link.identity import Identity, ensure_token
from podwire.cluster.spec.plan import describe_range
from podwire.cluster.spec.request import Record
from podwire.cluster.spec.roster import Member
from podwire.cluster.state.contents import PKI
from podwire.cluster.state.roster_file import plan_of, read_roster, write_roster
from podwire.cluster.state.stored import read_record, write_record
from podwire.cluster.supervisor.helper import Helper
from podwire.emulator.base.commands import suggest
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.version import VERSION

if TYPE_CHECKING:
    from pathlib import Path

    from podwire.cluster.spec.cluster_file import ClusterSpec
    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.cluster.spec.request import Request
    from podwire.cluster.state.directory import ClusterDirectory

TOKEN_VARIABLE: Final = "PODWIRE_TOKEN"


def prepare_first(spec: ClusterSpec, directory: ClusterDirectory, request: Request) -> ClusterPlan:
    """``launch.prepare`` for ``podwire up --listen``; raises UsageError or OSError."""
    assert request.machine is not None
    assert request.listen is not None
    path = directory.path
    last, stored = read_record(path), read_roster(path)
    loopback_range = directory.claim_range(None if last is None else last.loopback_range)
    if stored is not None and last is not None and loopback_range != last.loopback_range:
        raise UsageError(
            f"{describe_range(last.loopback_range)}, the loopback range that all machines of "
            f"cluster {spec.name!r} share, is in use by another cluster; stop that one first"
        )
    # In a separate process, so that the nodes do not inherit the certificate library.
    name = request.machine if stored is None else stored.first.name
    Helper(functools.partial(_make_identity, path / PKI, name)).finish()
    identity = Identity.load(path / PKI)
    first = Member(request.machine, (), request.listen, identity.fingerprint, VERSION)
    admission = Admission(spec, loopback_range)
    roster = admission.found(first) if stored is None else admission.resume(stored, first)
    adopt_token(path / PKI)
    write_record(path, Record(request, loopback_range))
    write_roster(path, roster)
    return plan_of(request, spec, path, loopback_range, directory.sockets, roster)


def adopt_token(pki: Path) -> None:
    """Store the token of the environment, unless ``podwire machines token --new`` replaced it."""
    # The cluster's processes, and the programs that they start, do not inherit the token.
    given = os.environ.pop(TOKEN_VARIABLE, None) or None
    token = ensure_token(pki, given)
    if given is not None and token != given.strip():
        print(
            f"podwire: {TOKEN_VARIABLE} is ignored, because that token was replaced; "
            f"'{suggest('machines token')}' prints the current one",
            file=sys.stderr,
        )


def _make_identity(pki: Path, name: str) -> None:
    from podwire.cluster.multihost.link.enrollment import make_first_identity

    make_first_identity(pki, name)
