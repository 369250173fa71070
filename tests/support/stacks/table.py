"""Which network libraries work as served code.

``tests/e2e/testing/test_served_stacks.py`` checks each row, and ``make generate`` copies the table
into the manual.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass
from typing import Final


class Verdict(enum.Enum):
    """What happens to a server or a client as served code, in real and virtual time."""

    WORKS = "Works"
    # It raises UsageError, which names ``run()``.
    NEEDS_RUN = "Needs `run()`"


@dataclass(frozen=True)
class Stack:
    """A library, and the verdicts for the functions of its module in this package."""

    title: str
    module: str
    server: Verdict | None
    client: Verdict | None
    note: str = ""
    # The module that replaces a server or a client that this one lacks, or that does not work.
    peer: str = "with_aiohttp"
    # Whether its client needs ``run()`` only for a name, and not for an address.
    fails_at_lookup: bool = False

    @property
    def name(self) -> str:
        return self.module.removeprefix("with_")

    @property
    def server_module(self) -> str:
        return self.module if self.server is Verdict.WORKS else self.peer

    @property
    def client_module(self) -> str:
        return self.module if self.client is Verdict.WORKS else self.peer


WORKS, NEEDS_RUN = Verdict
STACKS: Final = (
    Stack("asyncio", "with_asyncio", WORKS, WORKS),
    Stack("aiohttp", "with_aiohttp", WORKS, WORKS),
    Stack("anyio", "with_anyio", WORKS, WORKS),
    Stack("grpclib", "with_grpclib", WORKS, WORKS),
    Stack("httpx", "with_httpx", None, WORKS),
    Stack("Hypercorn", "with_hypercorn", WORKS, None),
    Stack("Tornado", "with_tornado", WORKS, WORKS),
    Stack("Uvicorn", "with_uvicorn", WORKS, None),
    Stack("websockets", "with_websockets", WORKS, WORKS),
    Stack("`http.server`, `socketserver`, `urllib`", "with_stdlib", WORKS, WORKS, "In a thread."),
    Stack("requests", "with_requests", None, WORKS, "In a thread."),
    Stack("uvloop", "with_uvloop", WORKS, WORKS, "In a thread. It gets asyncio's loop instead."),
    Stack(
        "trio",
        "with_trio",
        NEEDS_RUN,
        WORKS,
        "In a thread. Its server uses an [early reference](#early-references). It sees each "
        "connection error as a reset. When the block exits, its tasks stop without cleanup.",
        peer="with_asyncio",
    ),
    Stack(
        "Twisted",
        "with_twisted",
        WORKS,
        NEEDS_RUN,
        "In a thread, with a new reactor for each start: the global one runs only once in a "
        "process. Unless SIGTERM stops it, it logs a few errors when the block exits. Its client "
        "looks up names through an [early reference](#early-references).",
        fails_at_lookup=True,
        peer="with_asyncio",
    ),
    Stack(
        "gevent",
        "with_gevent",
        NEEDS_RUN,
        NEEDS_RUN,
        "A lookup of a name reaches the host's resolver without such an error.",
    ),
    Stack("grpcio", "with_grpcio", NEEDS_RUN, NEEDS_RUN),
    Stack("`grpc.aio`", "with_grpcio_aio", NEEDS_RUN, NEEDS_RUN),
    Stack("pyzmq", "with_pyzmq", NEEDS_RUN, NEEDS_RUN),
)
