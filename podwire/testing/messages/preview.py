"""Reduces the bytes of a message to one short line without credentials or control codes (pure).

HTTP's headers are never shown.  They can also arrive in a write that does not begin with a request
line, so ``SecretHeaders`` removes the sensitive ones from every stream.
"""

from __future__ import annotations

import codecs
import re
from typing import Final, Literal

from podwire.emulator.base.text.phrases import counted
from podwire.emulator.base.text.printable import printable

# So much of a message is read, which covers HTTP's headers, and so much is kept.
MAX_HEAD: Final = 8192
MAX_LENGTH: Final = 400
# The report itself shows so much, of which so much is the end; its file has the rest.
SHORT_LENGTH: Final = 80
SHORT_END: Final = 24
# A message up to this size is kept until the report needs its preview.
MAX_KEPT: Final = 512
# Of a body or of other text, so many bytes are decoded.
MAX_TEXT: Final = 4 * MAX_LENGTH
# The name of a sensitive header is shorter than this.
MAX_HEADER_NAME: Final = 64
HIDDEN: Final = "***"

_HTTP_START: Final = re.compile(
    rb"([A-Z]{3,16} [^ \r\n]+) HTTP/1\.[01]\r?\n|HTTP/1\.[01] (\d{3}.*)"
)
_CHUNKED: Final = re.compile(rb"(?im)^transfer-encoding:.*chunked")
_CHUNK_FRAME: Final = re.compile(rb"\A[0-9a-fA-F]+\r\n|\r\n[0-9a-fA-F]+\r\n(?:\r\n\Z)?")
_TLS_RECORD: Final = re.compile(rb"[\x14-\x17]\x03[\x00-\x04]")
_REDIS_START: Final = re.compile(rb"[*%>]\d+\r\n[$*:+%]|\$-?\d+\r\n")
_REDIS_ITEM: Final = re.compile(rb"([-+:$*%>~_,#])([^\r\n]*)\r\n")
_SECRET_HEADER: Final = re.compile(
    rb"(?im)^([ \t]*[\w-]*(?:authorization|cookie|api-?key|-token)[ \t]*:)[^\r\n]*"
)
# In JSON, forms and queries.  A plain "token" stays, because it often is the number of a lease.
_SECRET_FIELD: Final = re.compile(
    r"""(?ix)
    ( (?: password | passwd | \bpass | secret | api[-_]?key | authorization | cookie
        | (?:access|refresh|auth|id|session)[-_]?token )
      \\?["']? \s* [:=] \s* )
    ( "(?:\\.|[^"\\])*"? | '[^']*'? | (?:bearer\ |basic\ )?[^\s&,}]+ )"""
)
_URL_PASSWORD: Final = re.compile(r"(://[^/\s:@]*:)[^/\s@]+@")
# Redis's AUTH and HELLO, its settings for passwords, and its ACL rules.
_SECRET_COMMAND: Final = re.compile(
    r"(?im)((?:^|; )(?:(?:hello|migrate) .*?)?auth2?|requirepass|masterauth|acl setuser) .+"
)
_WEBSOCKET_TEXT: Final = 0x81


class SecretHeaders:
    """Removes the values of sensitive headers from the writes of one stream."""

    def __init__(self) -> None:
        # The start of the line that the last write has left unfinished.
        self._line = b""

    def head_of(self, data: bytes) -> bytes:
        """Return the start of the next write, without those values."""
        head = data[:MAX_HEAD]
        if self._line and _SECRET_HEADER.match(self._line + head[:MAX_HEADER_NAME]):
            _, newline, rest = head.partition(b"\n")
            head = HIDDEN.encode() + newline + rest
        line_start = data.rfind(b"\n") + 1
        earlier = b"" if line_start else self._line
        self._line = (earlier + data[line_start : line_start + MAX_HEADER_NAME])[:MAX_HEADER_NAME]
        return head


def continues(earlier: bytes, later: bytes) -> bool:
    """Return whether a write belongs to the previous one, as a body does to its headers."""
    if _TLS_RECORD.match(earlier):
        return True
    return bool(_HTTP_START.match(earlier)) and not _HTTP_START.match(later)


def http_role(head: bytes) -> Literal["request", "response", ""]:
    """Return what a message is in HTTP; "100 Continue" does not count as a response."""
    start = _HTTP_START.match(head)
    if start is None:
        return ""
    if start[1]:
        return "request"
    return "" if start[2].startswith(b"100") else "response"


def content_of(head: bytes, size: int) -> str | bytes:
    """Return what to keep of a message: all of a short one, and the preview of a longer one."""
    return head if len(head) == size <= MAX_KEPT else preview(head, size)


def preview(head: bytes, size: int) -> str:
    """Describe a message of ``size`` bytes that begins with ``head``."""
    if _TLS_RECORD.match(head):
        return f"TLS, {counted(size, 'byte')}"
    if start := _HTTP_START.match(head):
        text = _http(start, head, size)
    elif _REDIS_START.match(head):
        text = _redis(head)
    else:
        text = _text(_websocket_text(head) or head) or counted(size, "byte")
    text = _SECRET_COMMAND.sub(rf"\1 {HIDDEN}", text)
    text = _SECRET_FIELD.sub(rf"\1{HIDDEN}", text)
    text = printable(_URL_PASSWORD.sub(rf"\1{HIDDEN}@", text))
    return text if len(text) <= MAX_LENGTH else f"{text[: MAX_LENGTH - 1]}…"


def shortened(text: str) -> str:
    """Return the start and the end of a long preview; the end often tells similar ones apart."""
    if len(text) <= SHORT_LENGTH:
        return text
    if text.endswith("…"):  # its real end is not known
        return f"{text[: SHORT_LENGTH - 1]}…"
    return f"{text[: SHORT_LENGTH - SHORT_END - 1]}…{text[-SHORT_END:]}"


def _http(start: re.Match[bytes], head: bytes, size: int) -> str:
    """Return the request or status line without the version, and the start of the body."""
    line = (start[1] or start[2])[:MAX_TEXT].decode(errors="replace").strip()
    headers, separator, body = head.partition(b"\r\n\r\n")
    if body and _CHUNKED.search(headers):
        body = _CHUNK_FRAME.sub(b"", body).strip(b"\r\n")
    if not body:
        return line
    body_size = size - len(headers) - len(separator)
    text = _text(body) or f"({counted(body_size, 'byte')})"
    return f"{line} {text}"


def _redis(head: bytes) -> str:
    """Return the items of Redis's commands or replies; semicolons separate several of them."""
    text = ""
    at = 0
    # How many items the current command or reply still has.
    missing = 0
    while len(text) <= MAX_TEXT and (item := _REDIS_ITEM.match(head, at)):
        kind, value, at = item[1], item[2], item.end()
        if not missing and text:
            text = f"{text.rstrip()}; "
        missing = max(0, missing - 1)
        length = int(value) if value.isdigit() and len(value) < 10 else None
        if kind in b"*%>~" and length is not None:
            missing += 2 * length if kind == b"%" else length
        elif kind == b"$" and length is not None:
            word = _text(head[at : at + length]) or f"({counted(length, 'byte')})"
            text += f"{word} "
            at += length + 2
        else:
            text += "(nil) " if kind in b"$*_" else f"{_text(value)} "
    return text.rstrip()


def _websocket_text(head: bytes) -> bytes:
    """Return the start of the payload of a WebSocket text frame; b"" for anything else."""
    if len(head) < 3 or head[0] != _WEBSOCKET_TEXT:
        return b""
    is_masked, length = head[1] & 0x80, head[1] & 0x7F
    rest = head[{126: 4, 127: 10}.get(length, 2) :]
    shown = MAX_TEXT if length >= 126 else length
    if not is_masked:
        return rest[:shown]
    return bytes(byte ^ rest[index % 4] for index, byte in enumerate(rest[4 : 4 + shown]))


def _text(data: bytes) -> str:
    """Return the start of UTF-8 text without the values of sensitive headers; "" if binary."""
    data = _SECRET_HEADER.sub(rb"\1 " + HIDDEN.encode(), data[:MAX_TEXT])
    if b"\0" in data:
        return ""
    try:
        # Not final: the limit may have split a character.
        text, _ = codecs.utf_8_decode(data, "strict", False)
    except UnicodeDecodeError:
        return ""
    return text.strip()
