"""Termination messages: the message that a program wrote, or else its log (pure).

Sources: kubernetes, pkg/kubelet/kuberuntime/kuberuntime_container.go and kubelet/status.
"""

from __future__ import annotations

import re
from typing import Final

# The end of the file that counts, and what the messages of all containers of a pod have together.
MAX_MESSAGE_BYTES: Final = 4096
MAX_POD_BYTES: Final = 12 * 1024
# The end of the log that counts.
MAX_LOG_LINES: Final = 80
MAX_LOG_BYTES: Final = 2048


def termination_message(written: bytes, log: bytes, containers: int) -> str:
    """The message in a container's status.

    ``written`` is its file, ``log`` its output if that may take the place of an empty file, and
    ``containers`` how many the pod has.
    """
    lines = re.findall(rb".*\n|.+", log[-MAX_LOG_BYTES:])[-MAX_LOG_LINES:]
    message = written[-MAX_MESSAGE_BYTES:] or b"".join(lines)
    return message[: MAX_POD_BYTES // max(1, containers)].decode("utf-8", "replace")
