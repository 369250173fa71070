"""No command skips a word: an unknown option or a surplus word in any position is an error."""

from __future__ import annotations

import asyncio
import contextlib
import shlex

import pytest

from podwire.agents.node.units.commands import unit_commands
from podwire.agents.node.units.unit import Unit
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.userland.shell.commands.table import COMMANDS, Commands
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.run import run_command
from tests.support.net.kernel_timers import KernelTimers
from tests.support.programs.shells import memory, place

UNKNOWN_OPTIONS = ("--no-such-option", "-%")
SURPLUS = "no-such-word"
UNIT_COMMANDS = unit_commands({"kubelet": Unit("kubelet", float)}, None)
# Commands for which every word is data.
ANY_WORD = {"echo", "false", "printf", "true", "yes"}
# Valid arguments of each command, by default none.  Quotes keep an option and its value together.
# Words after "|" are data, or belong to another command.
LINES = {
    "[": "a = a ]", "test": "a = a", "expr": "1 + 1", "seq": "1 1 2", "sleep": "1",
    "ab": "'-n 1' 127.0.0.1/", "curl": "-s 127.0.0.1", "wget": "-q 127.0.0.1",
    "httping": "'-c 1' 127.0.0.1", "nc": "-z 127.0.0.1 80", "ncat": "-z 127.0.0.1 80",
    "telnet": "127.0.0.1 80", "ssh": "| 127.0.0.1 true", "vagrant": "ssh a",
    "dig": "+short web", "host": "web 127.0.0.1", "nslookup": "web 127.0.0.1",
    "getent": "hosts 127.0.0.1", "etcdctl": "member list", "kubectl": "version --client",
    "apk": "add curl", "apt": "install curl", "apt-get": "install curl", "dnf": "install curl",
    "microdnf": "install curl", "yum": "install curl",
    "sh": "| -c true", "ash": "| -c true", "bash": "| -c true", "su": "'-c true' root",
    "busybox": "| true", "command": "| true", "env": "| true", "nohup": "| true", "sudo": "| true",
    "timeout": "| 1 true", "watch": "| true", "xargs": "| true", "which": "ls",
    "awk": "1 a", "gawk": "1 a", "mawk": "1 a", "sed": "p a", "tr": "a b", "cut": "-c1 a",
    "grep": "x a", "egrep": "x a", "fgrep": "x a", "column": "-t a",
    "diff": "a b", "cmp": "a b", "comm": "a b", "cp": "a b", "mv": "a b", "rm": "a", "stat": "a",
    "chmod": "600 a", "chown": "0 a", "chgrp": "0 a", "tar": "'cf t' a", "find": ". '-name a'",
    "basename": "a b", "dirname": "a", "realpath": "a", "readlink": "-f a", "mktemp": "aXXX",
    "mkdir": "c", "rmdir": "/dst", "touch": "a", "kill": "-l", "stty": "sane",
    "pgrep": "init", "pkill": "init", "pidof": "init", "killall": "init",
    "ping": "'-c 1' 127.0.0.1", "traceroute": "127.0.0.1 60", "tracepath": "127.0.0.1",
    "arping": "'-c 1' '-I lo' 127.0.0.1", "ip": "link show lo", "bridge": "fdb show",
    "brctl": "show", "ifconfig": "lo", "route": "-n", "arp": "-n", "netstat": "-tn", "ss": "-tn",
    "sysctl": "net.ipv4.ip_forward", "tcpdump": "'-i lo' icmp", "conntrack": "-L",
    "iptables": "'-S INPUT'", "iptables-nft": "'-S INPUT'", "iptables-legacy": "'-S INPUT'",
    "tc": "qdisc add dev lo root netem delay 1ms", "ethtool": "-k lo", "iperf3": "'-c 127.0.0.1'",
    "nstat": "-z 'Tcp*'",
    "systemctl": "status kubelet", "journalctl": "'-u kubelet' '-n 5'",
    "ipset": "list", "nft": "list ruleset",
}  # fmt: skip
# Commands that take any number of names that need not exist.
ANY_OPERAND = {
    "curl", "dig", "dirname", "getent", "killall", "mkdir", "pidof", "printenv", "readlink",
    "realpath", "tee", "touch", "watch", "wget", "which", "vi", "vim", "nano", "ssh",
}  # fmt: skip
# Commands that still skip words.  This list may only shrink.
SKIPS_WORDS: set[str] = set()


async def outcome(name: str, words: list[str]) -> tuple[int | None, str]:
    """Return the exit status (None if the command keeps running) and the output."""
    ctx = place(memory(a="x\n", b="x\n"), b"")
    KernelTimers(ctx.kernel)
    ctx.ns.link_set("lo", up=True)
    ctx.commands, ctx.cwd = Commands(lambda command: True, UNIT_COMMANDS), "/src"
    ctx.stdout = ctx.stderr = output = Buffer()
    try:
        async with asyncio.timeout(60):
            status = await run_command(ctx, [name, *" ".join(words).split()])
    except TimeoutError:
        return None, output.text
    return status, output.text


async def skipped_words(name: str) -> list[str]:
    """Return the command lines whose additional word was not reported."""
    own, _, rest = LINES.get(name, "").partition("|")
    words = shlex.split(own)
    usual = await outcome(name, [*words, rest])
    skipped = []
    for word in (*UNKNOWN_OPTIONS, *(() if name in ANY_OPERAND else (SURPLUS,))):
        for at in range(len(words) + 1):
            line = [*words[:at], word, *words[at:], rest]
            status, output = await outcome(name, line)
            # Some valid lines fail too, as no server runs; the error must be another one.
            if not status or not output or (status, output) == usual:
                skipped.append(" ".join([name, *line]))
    return skipped


@pytest.mark.parametrize("name", sorted({*COMMANDS, *UNIT_COMMANDS} - ANY_WORD))
def test_unknown_words_are_rejected(name: str) -> None:
    with contextlib.closing(SimLoop()) as loop:
        skipped = loop.run_until_complete(skipped_words(name))
    if skipped and name in SKIPS_WORDS:
        pytest.xfail(f"accepted: {skipped}")
    assert skipped == []
