"""Loads and tests a configuration of nginx: at the start, on reload, and for ``nginx -t``."""

from __future__ import annotations

import posixpath
import socket
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.patterns import Pattern
from podwire.emulator.net.addr import format_ip, parse_address, unbracketed
from podwire.emulator.userland.nginx.configured import ConfiguredSite, write_line
from podwire.emulator.userland.nginx.core.build import load
from podwire.emulator.userland.nginx.core.site import ACCESS_LOG, NginxSite
from podwire.emulator.userland.nginx.core.syntax import ConfigError
from podwire.emulator.userland.nginx.pages import error_time
from podwire.emulator.userland.nginx.runtime_files import WORKER, as_worker

if TYPE_CHECKING:
    from podwire.emulator.userland.nginx.core.config import Config
    from podwire.emulator.userland.nginx.core.site import Content
    from podwire.emulator.userland.workloads.context import ContainerContext

PREFIX: Final = "/etc/nginx"


async def _load(
    ctx: ContainerContext, version: str, path: str, extra: str, content: Content | None = None
) -> tuple[Config, ConfiguredSite]:
    """Read the configuration and look up its names; raises ConfigError."""

    def warn(text: str) -> None:
        write_line(ctx.stderr, f"nginx: [warn] {text}")

    config = load(ctx.files, path, Pattern, prefix=PREFIX, extra=extra, warn=warn)
    for log in config.logs:
        directory = posixpath.dirname(log)
        if directory not in ("/dev", posixpath.dirname(ACCESS_LOG)) and not ctx.files.is_dir(
            directory
        ):
            raise ConfigError(f'open() "{log}" failed (2: No such file or directory)')
    addresses: dict[str, list[str]] = {}
    for name in config.names:
        if name.host in addresses:
            continue
        try:
            addresses[name.host] = [format_ip(parse_address(unbracketed(name.host)))]
        except UsageError:
            try:
                addresses[name.host] = await ctx.network.getaddrinfo(name.host)
            except socket.gaierror, OSError:
                raise name.error from None
    certificates = {}
    if config.secure:
        from podwire.emulator.userland.nginx.secure import load_certificates

        certificates = load_certificates(config, ctx.files)
    site = NginxSite(
        config,
        config.upstreams(addresses),
        files=as_worker(ctx.files, config.main.word("user", WORKER)),
        hostname=ctx.hostname,
        version=version,
        content=content,
        addresses=addresses,
    )
    return config, ConfiguredSite(ctx, site, certificates)


def _report_error(ctx: ContainerContext, error: ConfigError) -> None:
    """Print an error twice, as nginx does: as a line of its log, and for the terminal."""
    stamp = error_time(ctx.clock.time())
    write_line(ctx.stderr, f"{stamp} [emerg] 1#1: {error}\nnginx: [emerg] {error}")


async def load_site(
    ctx: ContainerContext, version: str, path: str, extra: str, content: Content | None = None
) -> ConfiguredSite | None:
    """The site of a configuration; None if it has an error, which is printed."""
    try:
        _, site = await _load(ctx, version, path, extra, content)
    except ConfigError as error:
        _report_error(ctx, error)
        return None
    return site


async def check_configuration(
    ctx: ContainerContext,
    version: str,
    path: str,
    extra: str,
    *,
    show: bool = False,
    quiet: bool = False,
) -> int:
    """``nginx -t`` and ``-T``; returns the exit code."""
    try:
        config, _ = await _load(ctx, version, path, extra)
    except ConfigError as error:
        _report_error(ctx, error)
        if not quiet:
            write_line(ctx.stderr, f"nginx: configuration file {path} test failed")
        return 1
    if not quiet:
        write_line(
            ctx.stderr,
            f"nginx: the configuration file {path} syntax is ok\n"
            f"nginx: configuration file {path} test is successful",
        )
    if show:
        for name, text in config.texts.items():
            write_line(ctx.stdout, f"# configuration file {name}:\n{text}")
    return 0
