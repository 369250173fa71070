"""Checks of what a program without privileges may do with sockets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.emulator.base import linux

if TYPE_CHECKING:
    from podwire.emulator.net.stack.sock.settings import SocketSettings


class Credentials(NamedTuple):
    """CAP_NET_BIND_SERVICE, CAP_NET_RAW, the groups and CAP_NET_ADMIN of a program."""

    may_bind_low_ports: bool
    may_open_raw_sockets: bool
    groups: tuple[int, ...]
    may_configure_network: bool = True


ROOT_CREDENTIALS: Final = Credentials(True, True, (0,))


def check_bind(settings: SocketSettings, credentials: Credentials, port: int) -> None:
    """Raise EACCES for a port below ip_unprivileged_port_start."""
    if 0 < port < settings.unprivileged_port_start and not credentials.may_bind_low_ports:
        raise linux.error(linux.EACCES)


def check_ping(settings: SocketSettings, credentials: Credentials) -> None:
    """Raise EACCES if no group is in ping_group_range and raw sockets are not allowed."""
    first, last = settings.ping_groups
    is_member = any(first <= group <= last for group in credentials.groups)
    if not is_member and not credentials.may_open_raw_sockets:
        raise linux.error(linux.EACCES)
