"""A log for the libraries of a container's program, such as the Kubernetes client."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from podwire.emulator.userland.workloads.context import ContainerContext


def printed_log(ctx: ContainerContext, level: int = logging.WARNING) -> logging.Logger:
    """Return a log that goes to the container's."""
    log = logging.Logger("container")

    class Printed(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            ctx.print(record.getMessage())

    log.addHandler(Printed(level))
    return log
