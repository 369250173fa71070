"""A preview is one short line without credentials or control characters."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.testing.messages.preview import MAX_LENGTH, SecretHeaders, continues, preview

REQUEST = (
    b"PUT /a HTTP/1.1\r\nHost: x\r\nauthorization: Bearer hunter2\r\nCookie: id=hunter2\r\n\r\nbody"
)


@pytest.mark.parametrize(
    ("data", "expected"),
    [
        (REQUEST, "PUT /a body"),
        (b"HTTP/1.1 204 No Content\r\nSet-Cookie: id=1\r\n\r\n", "204 No Content"),
        (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n", "200 OK hi"),
        (b"HTTP/1.1 200 OK\r\n\r\n\x1f\x8b\x00", "200 OK (3 bytes)"),
        (b"GET /?password=x&n=1 HTTP/1.1\r\n\r\n", "GET /?password=***&n=1"),
        (b'{"token": 3, "secret": "a b"}', '{"token": 3, "secret": ***}'),
        (b"redis://user:x@host", "redis://user:***@host"),
        (b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\n\xff\r\n", "SET k (1 byte)"),
        (b"*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n", "MULTI; INCR n"),
        (b"*2\r\n$4\r\nAUTH\r\n$1\r\nx\r\n", "AUTH ***"),
        (b"*4\r\n$5\r\nHELLO\r\n$1\r\n3\r\n$4\r\nAUTH\r\n$1\r\nx\r\n", "HELLO 3 AUTH ***"),
        (b"*2\r\n$-1\r\n:7\r\n", "(nil) 7"),
        (b"$-1\r\n", "(nil)"),
        (b"+OK\r\n", "+OK"),
        (b"\x17\x03\x03\x00\x02ab", "TLS, 7 bytes"),
        (b"\x81\x02hi", "hi"),
        (b"\x81\x82\x01\x02\x03\x04ik", "hi"),
        (b"\x00\x01", "2 bytes"),
        (b"a\x1b[2J\nb", r"a\x1b[2J\nb"),
        (b"x" * MAX_LENGTH, "x" * MAX_LENGTH),
        (b"x" * 1000, "x" * (MAX_LENGTH - 1) + "…"),
    ],
)
def test_previews(data: bytes, expected: str) -> None:
    assert preview(data, len(data)) == expected


def test_no_split_of_a_request_reveals_a_header() -> None:
    for first in range(len(REQUEST)):
        for second in (first + 1, first + 5, first + 20):
            secrets = SecretHeaders()
            for write in (REQUEST[:first], REQUEST[first:second], REQUEST[second:]):
                assert "nter" not in preview(secrets.head_of(write), len(write))


def test_a_body_continues_its_headers_but_a_request_or_a_command_does_not() -> None:
    assert continues(b"PUT / HTTP/1.1\r\n\r\n", b"body")
    assert not continues(REQUEST, REQUEST)
    assert not continues(b"PING\r\n", b"PING\r\n")


@given(st.sampled_from([b"", b"GET / HTTP/1.1\r\n\r\n", b"*2\r\n$", b"\x81"]), st.binary())
def test_any_bytes_give_one_short_line(start: bytes, rest: bytes) -> None:
    text = preview(start + rest, len(start + rest))
    assert len(text) <= MAX_LENGTH
    assert not any(each < " " or "\x7f" <= each <= "\x9f" for each in text)
