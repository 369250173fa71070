"""The channels of exec and attach, and the versions of their protocol.

Source: k8s.io/apimachinery/pkg/util/remotecommand.
"""

from __future__ import annotations

import json
from typing import Final

STDIN, STDOUT, STDERR, ERROR, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255
# One WebSocket message; clients write at most 32 KiB at a time.
MAX_MESSAGE_BYTES: Final = 1024 * 1024
# Version 2 can close standard input, 3 adds resizing, and 4 reports the result as a Status.
# Version 5 exists only for WebSockets, where it adds the channel ``CLOSE``.
V1: Final = "channel.k8s.io"
V2: Final = "v2.channel.k8s.io"
V3: Final = "v3.channel.k8s.io"
V4: Final = "v4.channel.k8s.io"
V5: Final = "v5.channel.k8s.io"
WEBSOCKET_PROTOCOLS: Final = (V5, V4, V1)
SPDY_PROTOCOLS: Final = (V4, V3, V2, V1)


def result_message(status: bytes, protocol: str) -> bytes:
    """Return the content of the error channel for a Status in JSON.

    Before version 4, it is the text of the failure, and empty after a success.
    """
    if protocol not in (V1, V2, V3):
        return status
    return str(json.loads(status).get("message", "")).encode()
