"""Linux's sock_diag(7): looks up the owner of a socket by its addresses.

Addresses are packed, 4 or 16 bytes.  Source: linux/netlink.h, linux/sock_diag.h, linux/inet_diag.h.
"""

from __future__ import annotations

import struct
from typing import Final, NamedTuple

from podwire.emulator.base.errors import WireError

TCP: Final = 6
UDP: Final = 17
# States of tcp_states.h.
ESTABLISHED: Final = 1
SYN_RECV: Final = 3
FIN_WAIT2: Final = 5
TIME_WAIT: Final = 6
LISTEN: Final = 10

_FAMILIES: Final = {4: 2, 16: 10}
_AF_INET6: Final = 10
_HEADER: Final = struct.Struct("=IHHII")
_QUERY: Final = struct.Struct("=BBBBI")
_ID: Final = struct.Struct("!HH16s16s")
_NO_COOKIE: Final = struct.pack("=III", 0, 0xFFFFFFFF, 0xFFFFFFFF)
_OWNER: Final = struct.Struct("=II")
_ERROR: Final = struct.Struct("=i")
_SOCK_DIAG_BY_FAMILY: Final = 20
_NLM_F_REQUEST: Final = 1
_NLMSG_ERROR: Final = 2
_ALL_STATES: Final = 0xFFFFFFFF
_ENOENT: Final = 2
_MAPPED: Final = bytes(10) + b"\xff\xff"
# Offsets in an answer: of inet_diag_msg, and in it of idiag_uid.
_REPLY_AT: Final = _HEADER.size
_ID_AT: Final = _REPLY_AT + 4
_OWNER_AT: Final = _REPLY_AT + 64
_REPLY_SIZE: Final = _OWNER_AT + _OWNER.size

Endpoint = tuple[bytes, int]


class SocketRecord(NamedTuple):
    """A socket.  ``inode`` is 0 after its process has closed it.

    An unbound address has only zeros.  IPv4 addresses of an IPv6 socket are those of IPv4.
    """

    state: int
    local: Endpoint
    remote: Endpoint
    uid: int
    inode: int


def emit_query(protocol: int, first: Endpoint, second: Endpoint) -> bytes:
    """Ask for one socket.

    For TCP ``first`` is its own address and ``second`` its peer's; for UDP it is the socket that
    gets what is sent from ``first`` to ``second``.
    """
    if len(first[0]) != len(second[0]) or len(first[0]) not in _FAMILIES:
        raise WireError(f"addresses of {len(first[0])} and {len(second[0])} bytes")
    body = (
        _QUERY.pack(_FAMILIES[len(first[0])], protocol, 0, 0, _ALL_STATES)
        + _ID.pack(first[1], second[1], first[0], second[0])
        + _NO_COOKIE
    )
    size = _HEADER.size + len(body)
    return _HEADER.pack(size, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST, 0, 0) + body


def parse_reply(data: bytes) -> SocketRecord | None:
    """Return the socket, or None if it does not exist; raises WireError for other failures."""
    if len(data) < _REPLY_AT + _ERROR.size:
        raise WireError("truncated sock_diag response")
    kind = _HEADER.unpack_from(data)[1]
    if kind == _NLMSG_ERROR:
        error = -_ERROR.unpack_from(data, _REPLY_AT)[0]
        if error == _ENOENT:
            return None
        raise WireError(f"sock_diag returned error {error}")
    if kind != _SOCK_DIAG_BY_FAMILY or len(data) < _REPLY_SIZE:
        raise WireError(f"sock_diag returned {len(data)} bytes of type {kind}")
    family, state = data[_REPLY_AT], data[_REPLY_AT + 1]
    local_port, remote_port, local, remote = _ID.unpack_from(data, _ID_AT)
    uid, inode = _OWNER.unpack_from(data, _OWNER_AT)
    return SocketRecord(
        state, (_address(family, local), local_port), (_address(family, remote), remote_port),
        uid, inode,
    )  # fmt: skip


def _address(family: int, field: bytes) -> bytes:
    if family != _AF_INET6:
        return field[:4]
    return field[12:] if field.startswith(_MAPPED) else field
