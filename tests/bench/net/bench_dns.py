"""DNS queries to a DNS pod: ``python -m tests.bench.net.bench_dns [seconds]``.

One process runs the server, a client and their kernel, so most of the time is the client's.  It
first measures the maximum rate, then 500 queries a second concurrently with as many pings.  No
CoreDNS build is available for comparison.  Targets: 2,000 queries a second, and a p99 latency at
most 3 ms above a ping's.
"""

from __future__ import annotations

import argparse
import asyncio
import time

import dns.message

from podwire.emulator.userland.dns.exchange import send_queries
from podwire.emulator.userland.dns.listener import DnsListener
from podwire.emulator.userland.shell.files import MemoryFiles
from tests.support.net.dns_server import NameServer
from tests.support.programs.shells import place

IN_FLIGHT = 32
RATE = 500
NAMES = ("web.default.svc.cluster.local", "web.svc.cluster.local", "nope.default.svc.cluster.local")
LOCAL = ("127.0.0.1", 53)


def p99_ms(times: list[float]) -> float:
    return sorted(times)[len(times) * 99 // 100] * 1000


async def measure(seconds: float) -> None:
    context = place(MemoryFiles(lambda: 0.0))
    context.ns.link_set("lo", up=True)
    server = NameServer()
    server.add_service("web", "10.96.0.5")
    listener = DnsListener(server.server, context.network, context.clock, print)
    await listener.start()
    queries = [dns.message.make_query(name, "A", id=7).to_wire() for name in NAMES]
    answered = 0

    async def client(until: float) -> None:
        nonlocal answered
        while time.monotonic() < until:
            await send_queries(
                context.network, LOCAL, [queries[answered % 3]], tcp=False, timeout_s=5
            )
            answered += 1

    used = time.process_time()
    async with asyncio.TaskGroup() as group:
        for _ in range(IN_FLIGHT):
            group.create_task(client(time.monotonic() + seconds))
    used = (time.process_time() - used) / answered
    print(
        f"{answered / seconds:,.0f} questions a second, {used * 1e6:.0f} µs of processor time each"
    )

    pings: list[float] = []
    questions: list[float] = []
    began = time.monotonic()
    for turn in range(int(seconds * RATE)):
        await asyncio.sleep(max(began + turn / RATE - time.monotonic(), 0))
        start = time.perf_counter()
        await context.network.ping("127.0.0.1")
        middle = time.perf_counter()
        await send_queries(context.network, LOCAL, [queries[turn % 3]], tcp=False, timeout_s=5)
        pings.append(middle - start)
        questions.append(time.perf_counter() - middle)
    ping, question = p99_ms(pings), p99_ms(questions)
    print(f"p99 at {RATE} a second: {question:.2f} ms, a ping's {ping:.2f} ms")
    listener.close()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seconds", type=float, nargs="?", default=5.0)
    asyncio.run(measure(parser.parse_known_args()[0].seconds))


if __name__ == "__main__":
    main()
