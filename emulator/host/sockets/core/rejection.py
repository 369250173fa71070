"""Explains a rejection to a client in the client's protocol.

HTTP, gRPC, BGP and serf's RPC are detected by their first bytes.  Other clients are disconnected.
"""

from __future__ import annotations

import re
from typing import Final

import msgpack

from podwire.emulator.base.http_head import END_OF_HEAD
from podwire.etcd.core.errors import Code
from podwire.etcd.core.grpc import status_only
from podwire.etcd.core.http2.frames import (
    ACK,
    END_HEADERS,
    END_STREAM,
    FRAME_HEADER_BYTES,
    HEAD,
    HEADERS,
    PREFACE,
    SETTINGS,
    frame,
)

# A client's first request has less; what comes after it is not read.
MAX_REQUEST: Final = 1 << 16
_HTTP: Final = re.compile(rb"[A-Z]{3,7} ")
_BGP_MARKER: Final = b"\xff" * 16
# RFC 4271, NOTIFICATION: a Cease, which RFC 4486 makes a "Connection Rejected".
_BGP_REJECTED: Final = _BGP_MARKER + b"\x00\x15\x03\x06\x05"
# A map with two entries, the beginning of every request of serf's RPC.
_SERF: Final = b"\x82"


class Rejection:
    """One rejected connection: pass on what arrives, and send what ``receive`` returns."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._received = b""
        self._is_http2 = False
        # Nothing more will be sent.
        self.is_done = False

    def receive(self, data: bytes) -> bytes:
        """Return what to answer."""
        if self.is_done:
            return b""
        self._received += data
        if len(self._received) > MAX_REQUEST:
            self.is_done = True
            return b""
        return self._response()

    def _response(self) -> bytes:
        received = self._received
        if self._is_http2:
            return self._reject_calls()
        if received[: len(PREFACE)] == PREFACE[: len(received)]:
            if len(received) < len(PREFACE):
                return b""
            self._is_http2 = True
            self._received = received[len(PREFACE) :]
            return frame(SETTINGS, 0, 0) + self._reject_calls()
        if _HTTP.match(received):
            if END_OF_HEAD not in received:
                return b""
            response = self._http()
        elif received.startswith(_BGP_MARKER):
            response = _BGP_REJECTED
        elif received.startswith(_SERF):
            response = self._serf()
            if not response:
                return b""
        else:
            response = b""
        self.is_done = True
        return response

    def _http(self) -> bytes:
        body = f"{self._text}\n".encode()
        head = (
            "HTTP/1.1 403 Forbidden\r\nContent-Type: text/plain; charset=utf-8\r\n"
            f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
        )
        return head.encode() + body

    def _reject_calls(self) -> bytes:
        """End each call of gRPC with a status."""
        response = b""
        while len(self._received) >= FRAME_HEADER_BYTES:
            high, low, kind, flags, stream = HEAD.unpack_from(self._received)
            end = FRAME_HEADER_BYTES + (high << 8 | low)
            if len(self._received) < end:
                break
            self._received = self._received[end:]
            if kind == HEADERS:
                status = status_only(Code.PERMISSION_DENIED, self._text)
                response += frame(HEADERS, END_HEADERS | END_STREAM, stream, status)
            elif kind == SETTINGS and not flags & ACK:
                response += frame(SETTINGS, ACK, 0)
        return response

    def _serf(self) -> bytes:
        """Answer the first request, {Command, Seq}, with an error."""
        unpacker = msgpack.Unpacker(raw=False, max_buffer_size=MAX_REQUEST)
        unpacker.feed(self._received[:MAX_REQUEST])
        try:
            seq = unpacker.unpack()["Seq"]
            return bytes(msgpack.packb({"Seq": int(seq), "Error": self._text}))
        except msgpack.OutOfData:
            return b""
        except ValueError, TypeError, KeyError:
            self.is_done = True
            return b""
