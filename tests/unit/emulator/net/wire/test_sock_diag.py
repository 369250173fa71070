"""sock_diag replies as recorded from Linux 6.18."""

from __future__ import annotations

import pytest

from podwire.emulator.base.errors import WireError
from podwire.emulator.net.wire.sock_diag import (
    ESTABLISHED,
    TCP,
    SocketRecord,
    emit_query,
    parse_reply,
)

CLIENT, SERVER = (b"\x7f\x00\x00\x01", 40001), (b"\x7f\x2c\x00\x01", 47123)
# Of 127.0.0.1:40001, connected to 127.44.0.1:47123.
IPV4 = bytes.fromhex(
    "7c0000001400000000000000cf6f0000020100009c41b8137f0000010000000000000000000000007f2c0001"
    "000000000000000000000000000000006b0000000000000000000000000000000000000000000000aad02100"
)
# The same of an IPv6 socket at ::ffff:127.0.0.1, port 40002.
MAPPED = bytes.fromhex(
    "7c0000001400000000000000cf6f00000a0100009c42b81300000000000000000000ffff7f000001"
    "00000000000000000000ffff7f2c0001000000006c0000000000000000000000000000000000000000000000"
    "abd02100"
)
NO_SUCH_SOCKET = bytes.fromhex("5c0000000200000000000000cf6f0000feffffff48000000")
NOT_PERMITTED = bytes.fromhex("5c0000000200000000000000cf6f0000ffffffff48000000")


def test_a_query_is_that_of_linux() -> None:
    query = emit_query(TCP, CLIENT, SERVER)
    assert query == bytes.fromhex(
        "4800000014000100000000000000000002060000ffffffff9c41b8137f000001000000000000000000000000"
        "7f2c000100000000000000000000000000000000ffffffffffffffff"
    )
    with pytest.raises(WireError):
        emit_query(TCP, CLIENT, (bytes(16), 1))


def test_replies_identify_the_owner_of_a_socket() -> None:
    assert parse_reply(IPV4) == SocketRecord(ESTABLISHED, CLIENT, SERVER, 0, 2216106)
    found = parse_reply(MAPPED)
    assert found is not None
    assert (found.local, found.remote) == ((CLIENT[0], 40002), SERVER)
    assert parse_reply(NO_SUCH_SOCKET) is None


@pytest.mark.parametrize("data", [b"", IPV4[:80], NOT_PERMITTED, IPV4[:4] + b"\x03" + IPV4[5:]])
def test_an_invalid_reply_is_an_error(data: bytes) -> None:
    with pytest.raises(WireError):
        parse_reply(data)
