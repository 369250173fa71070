"""getent, of glibc: resolves names and addresses as programs do."""

from __future__ import annotations

import socket
from typing import Final

from podwire.emulator.net.addr import address_or_none, format_ip
from podwire.emulator.userland.dns.resolver import addresses_in
from podwire.emulator.userland.program_io import read_text
from podwire.emulator.userland.shell.context import Command, ShellContext
from podwire.emulator.userland.shell.names import (
    ResolveError,
    hosts_text,
    libc_of,
    name_in_hosts,
    resolve_all,
)
from podwire.emulator.userland.shell.options import Syntax, not_emulated

USAGE: Final = "Usage: getent [OPTION...] database [key ...]\n"
HINT: Final = "Try `getent --help' or `getent --usage' for more information.\n"
EXIT_NOT_FOUND: Final = 2
_FILES: Final = {"passwd": "/etc/passwd", "group": "/etc/group"}
# The IP version that each database asks for; 0 is both.
_VERSIONS: Final = {"hosts": 0, "ahosts": 0, "ahostsv4": 4, "ahostsv6": 6}
_SYNTAX: Final = Syntax(missing="i s no-idn service", status=64)


async def getent(ctx: ShellContext, argv: list[str]) -> int:
    """Databases: hosts, ahosts, ahostsv4, ahostsv6, passwd, group."""
    words = _SYNTAX.parse(argv).operands
    if not words:
        ctx.err(f"getent: wrong number of arguments\n{HINT}")
        return 1
    database, *keys = words
    if database in _FILES:
        return _from_file(ctx, _FILES[database], keys)
    if database in ("ethers", "networks", "protocols", "services", "shadow"):
        raise not_emulated(f"the database {database}")
    if database not in _VERSIONS:
        ctx.err(f"Unknown database: {database}\n{HINT}")
        return 1
    if not keys:
        raise not_emulated("listing all hosts")
    status = 0
    for key in keys:
        try:
            name, addresses = await _entry(ctx, database, key)
        except OSError, ResolveError:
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


async def _entry(ctx: ShellContext, database: str, key: str) -> tuple[str, list[str]]:
    """Look a key up in a database of hosts; raises socket.gaierror."""
    version = _VERSIONS[database]
    if database == "hosts":
        # It asks for one family after the other, and prints IPv6 if there is any.
        name, found = await look_up(ctx, key, options="single-request-reopen")
        return name, [each for each in found if ":" in each] or found
    if version == 6 and not ctx.ns.sockets.has_ipv6():
        raise socket.gaierror  # AI_ADDRCONFIG
    if address_or_none(key) is not None:
        name, found = key, await resolve_all(ctx, key, version=4 if version == 4 else 0)
    else:
        name, found = await look_up(ctx, key, version=4 if version == 4 else 0)
    if version == 6:  # AI_V4MAPPED
        return name, [each for each in found if ":" in each] or [f"::ffff:{ip}" for ip in found]
    return name, found


async def look_up(
    ctx: ShellContext, key: str, server: str = "", options: str = "", version: int = 0
) -> tuple[str, list[str]]:
    """The canonical name and the addresses, as programs get them; raises socket.gaierror."""
    from podwire.emulator.userland.dns.core.resolv_conf import with_environment
    from podwire.emulator.userland.dns.queries import find, name_of

    text = read_text(ctx.files.read, "/etc/resolv.conf")
    config = with_environment(text, ctx.env) + f"\noptions {options}\n"
    if server:
        config = f"nameserver {server}\n" + config.replace("nameserver", "#")
    if (ip := address_or_none(key)) is not None:
        address = format_ip(ip)
        named = name_in_hosts(ctx, address) or await name_of(ctx.network, address, config, ctx.rng)
        return named, [address]
    name, found = key, addresses_in(hosts_text(ctx), key, version)
    if not found:
        name, found = await find(ctx.network, key, config, "glibc", ctx.rng, version=version)
    return name, ctx.network.sort_addresses(found, libc_of(ctx))


def _from_file(ctx: ShellContext, path: str, keys: list[str]) -> int:
    lines = read_text(ctx.files.read, path).splitlines()
    found = [line for line in lines if not keys or {*line.split(":")[:3:2]} & {*keys}]
    ctx.out("".join(f"{line}\n" for line in found))
    return 0 if found else EXIT_NOT_FOUND


COMMAND: Final = Command(getent, usage=USAGE, interruptible=True)
