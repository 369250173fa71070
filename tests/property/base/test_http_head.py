"""The shared parser of HTTP heads."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.base.http_head import Head, encode_head, split_message

NAMES = st.text("abcXYZ-", min_size=1, max_size=8)
VALUES = st.text("a: \xe9;1", max_size=8).map(str.strip)


@given(st.integers(100, 599), VALUES, st.lists(st.tuples(NAMES, VALUES), max_size=4), st.binary())
def test_a_response_is_split_into_its_parts(
    status: int, reason: str, headers: list[tuple[str, str]], body: bytes
) -> None:
    lines = [f"HTTP/1.1 {status} {reason}", *(f"{name}:  {value} " for name, value in headers)]
    data = "\r\n".join([*lines, "", ""]).encode()
    head, rest = split_message(data + body)
    assert (head, rest) == (Head(status, reason, "1.1", tuple(headers), tuple(lines)), body)
    for name, value in headers[:1]:
        assert head.get(name.swapcase()) == value
    assert split_message(data[:-1])[1] is None


@given(st.binary())
def test_other_input_has_no_status(data: bytes) -> None:
    assert split_message(b"x" + data)[0].status == 0


def test_a_request_has_a_target() -> None:
    assert split_message(b"GET /healthz HTTP/1.1\r\nHost: a b\r\n\r\n")[0].target == "/healthz"
    assert split_message(b"GET\r\nHost: a b\r\n\r\n")[0].target == ""


@given(st.binary().map(lambda data: data.translate(None, b"\r\n\0").strip(b" \t")))
def test_any_value_survives_parsing_and_writing(value: bytes) -> None:
    data = b"HTTP/1.1 200 OK\r\nA: \xc2\xa0" + value + b"\xc2\x85\r\n\r\n"
    head, _ = split_message(data)
    assert encode_head(head.lines[0], head.headers) == data


def test_a_value_cannot_add_a_line_or_fail_to_encode() -> None:
    written = encode_head("GET / HTTP/1.1", [("A", "1\r\nB: \ud800\udcff")])
    assert written == b"GET / HTTP/1.1\r\nA: 1  B: \xef\xbf\xbd\xff\r\n\r\n"
