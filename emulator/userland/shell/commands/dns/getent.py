"""getent, of glibc: resolves names and addresses as programs do."""

from __future__ import annotations

import socket
from typing import Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import format_ip, parse_ip
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.names import parse_hosts
from podwire.emulator.userland.shell.options import Syntax, not_emulated

USAGE: Final = "Usage: getent [OPTION...] database [key ...]\n"
HINT: Final = "Try `getent --help' or `getent --usage' for more information.\n"
EXIT_NOT_FOUND: Final = 2
_FILES: Final = {"passwd": "/etc/passwd", "group": "/etc/group"}
# Only ahosts sends two queries in parallel: hosts asks for one family after the other.
_RESOLVER_OPTIONS: Final = {"hosts": "single-request-reopen", "ahosts": "", "ahostsv4": "no-aaaa"}
_SYNTAX: Final = Syntax(missing="i s no-idn service", status=64)


async def getent(ctx: ShellContext, argv: list[str]) -> int:
    """Databases: hosts, ahosts, ahostsv4, passwd, group."""
    words = _SYNTAX.parse(argv).operands
    if not words:
        ctx.err(f"getent: wrong number of arguments\n{HINT}")
        return 1
    database, *keys = words
    if database in _FILES:
        return _from_file(ctx, _FILES[database], keys)
    if database in ("ahostsv6", "ethers", "networks", "protocols", "services", "shadow"):
        raise not_emulated(f"the database {database}")
    if database not in _RESOLVER_OPTIONS:
        ctx.err(f"Unknown database: {database}\n{HINT}")
        return 1
    if not keys:
        raise not_emulated("listing all hosts")
    status = 0
    for key in keys:
        try:
            name, addresses = await look_up(ctx, key, options=_RESOLVER_OPTIONS[database])
        except (socket.gaierror, OSError):
            status = EXIT_NOT_FOUND
            continue
        if database == "hosts":
            ctx.out("".join(f"{address:<15} {name}\n" for address in addresses))
            continue
        for address in addresses:
            kinds = (f"STREAM {name}", "DGRAM  ", "RAW    ")
            ctx.out("".join(f"{address:<15} {kind}\n" for kind in kinds))
            name = ""
    return status


async def look_up(
    ctx: ShellContext, key: str, server: str = "", options: str = ""
) -> tuple[str, list[str]]:
    """The canonical name and the addresses, as programs get them; raises socket.gaierror."""
    from podwire.emulator.userland.dns.core.resolv_conf import with_environment
    from podwire.emulator.userland.dns.queries import find, name_of

    def read(path: str) -> str:
        try:
            return ctx.files.read(path).decode("utf-8", "replace")
        except OSError:
            return ""

    hosts = parse_hosts(read("/etc/hosts"))
    config = with_environment(read("/etc/resolv.conf"), ctx.env) + f"\noptions {options}\n"
    if server:
        config = f"nameserver {server}\n" + config.replace("nameserver", "#")
    try:
        address = format_ip(parse_ip(key))
    except UsageError:
        if key.lower() in hosts:
            return key, [hosts[key.lower()]]
        return await find(ctx.network, key, config, "glibc", ctx.rng)
    named = next((name for name, ip in hosts.items() if ip == address), "")
    return named or await name_of(ctx.network, address, config, ctx.rng), [address]


def _from_file(ctx: ShellContext, path: str, keys: list[str]) -> int:
    try:
        lines = ctx.files.read(path).decode("utf-8", "replace").splitlines()
    except OSError:
        lines = []
    found = [line for line in lines if not keys or {*line.split(":")[:3:2]} & {*keys}]
    ctx.out("".join(f"{line}\n" for line in found))
    return 0 if found else EXIT_NOT_FOUND


COMMAND: Final = Command(getent, usage=USAGE, interruptible=True)
