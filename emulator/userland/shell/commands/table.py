"""The table of commands.

A command is a module that defines ``COMMAND``.  For example, ``text/rev.py`` in short::

    from typing import Final

    from podwire.emulator.userland.shell.context import Command, ShellContext
    from podwire.emulator.userland.shell.input import input_lines


    async def rev(ctx: ShellContext, argv: list[str]) -> int:
        async for line in input_lines(ctx, argv[1:], "rev"):
            ctx.out(line[::-1] + "\\n")
        return ctx.status


    COMMAND: Final = Command(rev, usage="rev [FILE]...", interruptible=True)

To add a command, write its module and add a line to ``COMMANDS`` for each of its names; ``argv[0]``
is the name that was used.  A command gets everything it needs from ``ctx``: network namespace,
files, clock, streams.  ``ctx.style`` selects the behavior of the GNU or the busybox version;
``run_command`` runs another command.  ``on_node`` and ``in_images`` of ``Command`` select the nodes
and images that have it; a command of only one image can also be in that image's ``commands``.
Transcripts in tests/unit/emulator/userland/shell/transcripts test the output.
"""

from __future__ import annotations

from importlib import import_module
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from podwire.emulator.userland.shell.context import Command

COMMANDS: Final = {
    "dd": "files.dd",
    "ls": "files.ls",
    "mkdir": "files.mkdir",
    "pwd": "files.pwd",
    "rm": "files.rm",
    "rmdir": "files.rmdir",
    "tar": "files.tar",
    "touch": "files.touch",
    "vi": "files.vi",
    "vim": "files.vi",
    "nano": "files.vi",
    "basename": "files.basename",
    "dirname": "files.basename",
    "chmod": "files.chmod",
    "chgrp": "files.chmod",
    "chown": "files.chmod",
    "cp": "files.cp",
    "mv": "files.cp",
    "find": "files.find",
    "gzip": "files.gzip",
    "gunzip": "files.gzip",
    "zcat": "files.gzip",
    "mktemp": "files.mktemp",
    "dig": "dns.dig",
    "getent": "dns.getent",
    "host": "dns.host",
    "nslookup": "dns.nslookup",
    "etcdctl": "etcd.etcdctl",
    "ab": "http.ab",
    "curl": "http.curl",
    "httping": "http.httping",
    "wget": "http.wget",
    "ip": "ip.ip",
    "jq": "jq.jq",
    "kubectl": "kubectl.kubectl",
    "ethtool": "link.ethtool",
    "iperf3": "link.iperf3",
    "tc": "link.tc",
    "arp": "net.arp",
    "arping": "net.arping",
    "brctl": "net.brctl",
    "bridge": "net.bridge",
    "ifconfig": "net.ifconfig",
    "nc": "net.nc",
    "ncat": "net.nc",
    "netstat": "net.netstat",
    "ping": "net.ping",
    "ping6": "net.ping",
    "route": "net.route",
    "ss": "net.ss",
    "ssh": "net.ssh",
    "sysctl": "net.sysctl",
    "tcpdump": "net.tcpdump",
    "tracepath": "net.tracepath",
    "traceroute": "net.traceroute",
    "traceroute6": "net.traceroute",
    "vagrant": "net.vagrant",
    "conntrack": "netfilter.conntrack",
    "ip6tables": "netfilter.iptables",
    "ip6tables-nft": "netfilter.iptables",
    "ip6tables-legacy": "netfilter.iptables",
    "ip6tables-restore": "netfilter.iptables_restore",
    "ip6tables-save": "netfilter.iptables_save",
    "ipset": "netfilter.ipset",
    "iptables": "netfilter.iptables",
    "iptables-nft": "netfilter.iptables",
    "iptables-legacy": "netfilter.iptables",
    "iptables-restore": "netfilter.iptables_restore",
    "iptables-save": "netfilter.iptables_save",
    "nft": "netfilter.nft",
    "dmesg": "stats.dmesg",
    "nstat": "stats.nstat",
    "apk": "system.packages",
    "apt": "system.packages",
    "apt-get": "system.packages",
    "dnf": "system.packages",
    "microdnf": "system.packages",
    "yum": "system.packages",
    "busybox": "system.busybox",
    "command": "system.command",
    "date": "system.date",
    "env": "system.env",
    "false": "system.false",
    "hostname": "system.hostname",
    "id": "system.id",
    "lsmod": "system.modules",
    "modprobe": "system.modules",
    "printenv": "system.printenv",
    "kill": "processes.kill",
    "ps": "processes.ps",
    "sh": "system.sh",
    "ash": "system.sh",
    "bash": "system.sh",
    "sleep": "processes.sleep",
    "su": "system.su",
    "sudo": "system.sudo",
    "nohup": "system.sudo",
    "test": "system.test",
    "[": "system.test",
    "timeout": "processes.timeout",
    "true": "system.true",
    "uname": "system.uname",
    "which": "system.which",
    "whoami": "system.whoami",
    "watch": "processes.watch",
    "awk": "text.awk",
    "gawk": "text.awk",
    "mawk": "text.awk",
    "cat": "text.cat",
    "md5sum": "binary.checksum",
    "sha1sum": "binary.checksum",
    "sha256sum": "binary.checksum",
    "sha512sum": "binary.checksum",
    "echo": "output.echo",
    "grep": "text.grep",
    "egrep": "text.grep",
    "fgrep": "text.grep",
    "head": "text.head",
    "column": "text.column",
    "paste": "text.paste",
    "printf": "output.printf",
    "sed": "text.sed",
    "seq": "output.seq",
    "sort": "text.sort",
    "tail": "text.tail",
    "tee": "text.tee",
    "tr": "text.tr",
    "uniq": "text.uniq",
    "wc": "text.wc",
    "xargs": "text.xargs",
    "yes": "output.yes",
    "base64": "binary.base64",
    "cut": "text.cut",
    "expr": "text.expr",
    "nl": "text.nl",
    "od": "binary.od",
    "hexdump": "binary.od",
    "xxd": "binary.od",
    "rev": "text.rev",
    "tac": "text.rev",
    "diff": "text.diff",
    "cmp": "text.diff",
    "comm": "text.diff",
    "less": "text.more",
    "more": "text.more",
    "fold": "text.fold",
    "shuf": "text.fold",
    "realpath": "files.realpath",
    "readlink": "files.realpath",
    "stat": "files.stat",
    "du": "files.stat",
    "nproc": "system.machine",
    "uptime": "system.machine",
    "free": "system.machine",
    "df": "system.machine",
    "pidof": "processes.pgrep",
    "pgrep": "processes.pgrep",
    "pkill": "processes.pgrep",
    "killall": "processes.pgrep",
    "clear": "system.terminal",
    "reset": "system.terminal",
    "tty": "system.terminal",
    "stty": "system.terminal",
    "sync": "system.terminal",
    "telnet": "net.telnet",
}

# BusyBox images that have iproute2's ip or iputils' ping in place of the applet.
_FULL_VERSIONS: Final = {
    "agnhost": ("ip",),
    "netshoot": ("ip", "ping", "ping6"),
    "network-multitool": ("ip", "ping", "ping6"),
}


class Commands:
    """The commands of a node or image, by name.

    A command is imported when it is first used, so that others need no memory.
    """

    def __init__(
        self,
        is_available: Callable[[Command], bool],
        extra: Mapping[str, Command] | None = None,
        installed: set[str] | None = None,
        full_versions: Iterable[str] = (),
    ) -> None:
        """``is_available`` selects from the table; ``extra`` commands override those there.

        ``installed`` are names that were added later; ``full_versions`` replace BusyBox applets.
        """
        self._is_available = is_available
        self._extra = extra or {}
        self._installed = set[str]() if installed is None else installed
        self._full_versions = frozenset(full_versions)

    def with_extra(self, extra: Mapping[str, Command]) -> Commands:
        """Return these commands with further ones, which take precedence."""
        merged = {**self._extra, **extra}
        return Commands(self._is_available, merged, self._installed, self._full_versions)

    def has_full_version(self, name: str) -> bool:
        """True if a package has replaced the BusyBox applet of this name."""
        return name in self._full_versions or name in self._installed

    def install(self, names: Iterable[str]) -> None:
        """Make commands of the table available."""
        self._installed |= set(names)

    def uninstall(self, names: list[str]) -> bool:
        """Undo ``install``; returns False if a command remains only because the image has it."""
        built_in = [name for name in names if name not in self._installed and self.find(name)]
        self._installed -= set(names)
        return not built_in

    def names(self, prefix: str) -> list[str]:
        """Return the names that begin with ``prefix``; only their commands are imported."""
        known = dict.fromkeys((*COMMANDS, *self._extra))
        return [name for name in known if name.startswith(prefix) and self.find(name)]

    def find(self, name: str) -> Command | None:
        """The command of this name, or None."""
        if name in self._extra or name not in COMMANDS:
            return self._extra.get(name)
        command: Command = import_module(f"{__package__}.{COMMANDS[name]}").COMMAND
        return command if name in self._installed or self._is_available(command) else None


def node_commands(extra: Mapping[str, Command] | None = None) -> Commands:
    """The commands of a node; ``extra`` are those of its pod network."""
    return Commands(lambda command: command.on_node, extra)


def image_commands(
    words: Iterable[str],
    extra: Mapping[str, Command] | None = None,
    installed: set[str] | None = None,
) -> Commands:
    """The commands of an image; ``words`` are its style and name, as in ``Command.in_images``."""
    wanted = frozenset(words)
    full = [name for word in wanted for name in _FULL_VERSIONS.get(word, ())]
    return Commands(
        lambda command: not wanted.isdisjoint(command.in_images), extra, installed, full
    )
