"""Tables, matches, targets, connection tracking, NAT and the iptables commands of a namespace."""

from __future__ import annotations

from podwire.emulator.net.stack.netfilter.conntrack.command import run_conntrack
from podwire.emulator.net.stack.netfilter.conntrack.connection import Connection
from podwire.emulator.net.stack.netfilter.iptables.listing import LEGACY, MODERN, Style
from podwire.emulator.net.stack.netfilter.iptables.programs import (
    run_iptables,
    run_iptables_restore,
    run_iptables_save,
)
from podwire.emulator.net.stack.netfilter.iptables.restore import RestoreError
from podwire.emulator.net.stack.netfilter.netfilter import Netfilter
from podwire.emulator.net.stack.netfilter.result import CommandResult
from podwire.emulator.net.stack.netfilter.sets.command import run_ipset

__all__ = [
    "LEGACY",
    "MODERN",
    "CommandResult",
    "Connection",
    "Netfilter",
    "RestoreError",
    "Style",
    "run_conntrack",
    "run_ipset",
    "run_iptables",
    "run_iptables_restore",
    "run_iptables_save",
]
