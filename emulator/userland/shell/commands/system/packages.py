"""apt, apk and yum, for packages whose programs are emulated.

Nothing is downloaded: installing makes commands available to the container until it restarts.
"""

from __future__ import annotations

from typing import Final

from podwire.emulator.userland.permissions import WRITE
from podwire.emulator.userland.shell.context import Command, ShellContext, os_error_text
from podwire.emulator.userland.shell.options import OptionError, Syntax, not_emulated

# The commands of packages, by their names in Debian, Alpine and CentOS.
_PACKAGES: Final = {
    "curl": "curl",
    "wget": "wget",
    "dnsutils bind9-dnsutils bind9-host bind-tools bind-utils": "dig host nslookup",
    "iputils-ping iputils inetutils-ping": "ping ping6",
    "iputils-arping arping": "arping",
    "iputils-tracepath": "tracepath",
    "iproute2 iproute": "ip ss nstat bridge tc",
    "net-tools": "ifconfig netstat route arp",
    "netcat netcat-openbsd netcat-traditional nmap-ncat ncat busybox-extras": "nc telnet",
    "telnet inetutils-telnet": "telnet",
    "ethtool": "ethtool",
    "iperf3": "iperf3",
    "tcpdump": "tcpdump",
    "traceroute": "traceroute traceroute6",
    "procps procps-ng": "ps free pgrep pkill uptime watch",
    "apache2-utils httpd-tools": "ab",
    "httping": "httping",
    "iptables": (
        "iptables iptables-save iptables-restore ip6tables ip6tables-save ip6tables-restore"
    ),
    "jq": "jq",
    "less": "less more",
    "gawk mawk": "awk",
    "bash": "bash",
    "ca-certificates gnupg apt-transport-https": "",
    "coreutils findutils diffutils grep sed tar gzip": "",
}
_COMMANDS: Final = {
    package: commands.split() for names, commands in _PACKAGES.items() for package in names.split()
}
# What apt, apk and yum return for an unknown package.
_NOT_FOUND: Final = {"apt": 100, "apk": 1, "yum": 1}
_INSTALL: Final = ("install", "add")
_WITHOUT_EFFECT: Final = ("update", "upgrade", "clean", "autoclean", "autoremove", "makecache")
# There are no prompts, caches, dependencies or documentation for these options to change.
_SYNTAX: Final = Syntax(
    "q|quiet|silent",
    inert="y|yes|assume-yes|assumeyes f|fix-broken U|u|update|update-cache no-cache "
    "no-install-recommends no-install-suggests no-progress m|fix-missing allow-unauthenticated "
    "force-yes nodocs allow-downgrades allow-releaseinfo-change allow-untrusted auto-remove "
    "autoremove purge reinstall upgrade no-upgrade nogpgcheck refresh v|verbose o|option= "
    "setopt= enablerepo= X|repository= t|virtual|target-release=",
    missing="c d s download-only dry-run simulate",
)


async def manage(ctx: ShellContext, argv: list[str]) -> int:
    """Install or remove packages; ``update`` and similar subcommands change nothing."""
    tool = {"apt-get": "apt", "dnf": "yum", "microdnf": "yum"}.get(argv[0], argv[0])
    args = _SYNTAX.parse(argv)
    verb, *packages = args.operands or [""]
    # apt needs -qq: one -q only hides its progress bars.
    is_quiet = len(args.values("q")) > (tool == "apt")
    out = (lambda text: None) if is_quiet else ctx.out
    try:
        ctx.files.check_access("/", WRITE)
    except OSError as error:
        ctx.err(f"{argv[0]}: cannot lock the package database: {os_error_text(error)}\n")
        return _NOT_FOUND[tool]
    if verb in _WITHOUT_EFFECT:
        if tool == "apt" and verb == "update" and packages:
            raise OptionError("The update command takes no arguments", 100)
        out("Reading package lists... Done\n" if tool == "apt" and verb == "update" else "")
        return 0
    if verb in ("remove", "purge", "del"):
        for package in packages:
            if not ctx.commands.uninstall(_COMMANDS.get(package, [])):
                raise not_emulated(f"removing {package}, which is part of the image,")
        return 0
    if verb not in _INSTALL:
        ctx.err(f"{argv[0]}: {verb or 'no command'}: only 'update' and 'install' are emulated\n")
        return 1
    packages = [package.partition("=")[0] for package in packages]
    unknown = [package for package in packages if package not in _COMMANDS]
    if unknown:
        for package in unknown:
            ctx.err(_missing(tool, package))
        known = ", ".join(names.split()[0] for names, commands in _PACKAGES.items() if commands)
        ctx.err(f"Podwire does not download packages; available: {known}\n")
        return _NOT_FOUND[tool]
    for number, package in enumerate(packages, 1):
        ctx.commands.install(_COMMANDS[package])
        if tool == "apt":
            out(f"Setting up {package} ...\n")
        elif tool == "apk":
            out(f"({number}/{len(packages)}) Installing {package}\n")
    out({"apt": "", "apk": "OK\n", "yum": "Complete!\n"}[tool])
    return 0


def _missing(tool: str, package: str) -> str:
    if tool == "apt":
        return f"E: Unable to locate package {package}\n"
    if tool == "yum":
        return f"No package {package} available.\n"
    return f"ERROR: unable to select packages:\n  {package} (no such package)\n"


COMMAND: Final = Command(
    manage,
    usage="apt-get update | install [-y] PACKAGE...",
    on_node=False,
    in_images=("gnu", "alpine", "netshoot", "network-multitool", "curl"),
)
