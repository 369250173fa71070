"""Runs the ``conntrack`` command on a namespace's netfilter, without a shell."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.net.stack.netfilter.conntrack.command import read_arguments, run_request
from podwire.emulator.net.stack.netfilter.result import CommandResult

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.net.stack.netfilter.netfilter import Netfilter


def run_conntrack(netfilter: Netfilter, argv: Sequence[str]) -> CommandResult:
    """Run ``conntrack`` with the arguments after the program's name."""
    request = read_arguments(argv)
    return request if isinstance(request, CommandResult) else run_request(netfilter, request)
