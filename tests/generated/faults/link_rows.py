"""The rows of ``cut``, ``impair`` and ``tc``."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, Final

from tests.generated.faults.link_measurement import INTERVAL_S, Measurement
from tests.generated.faults.link_scene import POD_PORT, link_scene
from tests.generated.faults.placements import DEVICES, IN_NAMESPACE, PLACEMENTS, SIDES
from tests.generated.faults.promises import Effect
from tests.generated.faults.rows import Row

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Mapping

    from tests.generated.faults.link_measurement import Injection
    from tests.generated.faults.link_scene import LinkScene
    from tests.generated.faults.rows import Case

DIMENSIONS: Final = {
    "sides": (*SIDES,),
    "direction": ("both", "requests", "responses"),
    "via": ("address", "service", "node-port"),
    "protocol": ("udp", "tcp", "ping"),
    "packets": ("small", "full", "burst", "fragments", "gso"),
    # An old flow has carried traffic before the fault, and is in the flow cache.
    "flow": ("new", "old"),
}
_PACKETS: Final = {
    "udp": ("small", "full", "burst", "fragments"),
    "tcp": ("small", "full", "gso"),
    "ping": ("small", "full", "fragments"),
}
_WITH_PODS: Final = tuple(name for name, each in SIDES.items() if not each.is_at_machines)
DELAY_S: Final = 0.04
JITTER_S: Final = 0.02
PERCENT: Final = 30


def _is_valid(values: Mapping[str, str]) -> bool:
    protocol, via, placement = values["protocol"], values["via"], PLACEMENTS[values["sides"]]
    if values["packets"] not in _PACKETS[protocol]:
        return False
    if placement.client == "host-0" and via != "address" and values["packets"] != "small":
        return False  # A node's socket uses the MTU of the route before the translation.
    return protocol != "ping" or (via == "address" and values["flow"] == "new")


def _has_exact_times(values: Mapping[str, str]) -> bool:
    """In real time, ping does not reveal when it sent a request, which a rate depends on."""
    return _is_valid(values) and (values["protocol"], values["time"]) != ("ping", "real")


def _sides(run: Measurement, names: tuple[str, str] | None = None) -> tuple[list[str], dict]:
    """Return the sides of the case's fault, and the options that belong to them."""
    placement, direction = run.placement, run.values["direction"]
    client, server = names or placement.names
    sides = [client, server] if direction == "requests" else [server, client]
    options = {"one_way": direction != "both", "namespace": placement.namespace}
    return sides[:1] if placement.is_one_sided else sides, options


def cut(run: Measurement) -> Injection:
    sides, options = _sides(run)
    return run.scene.cluster.cut(*sides, **options), Effect(loss=100)


def partial_cut(run: Measurement) -> Injection:
    """Only a schedule and the command line have a cut with a loss."""
    sides, options = _sides(run)

    @contextlib.asynccontextmanager
    async def scheduled() -> AsyncIterator[None]:
        async with run.scene.cluster.schedule([{"cut": sides, "loss": PERCENT, **options}]):
            yield

    return scheduled(), Effect(loss=PERCENT)


def impair(
    run: Measurement, names: tuple[str, str] | None = None, *, spares: bool = False, **settings: Any
) -> Injection:
    sides, options = _sides(run, names)
    options["may_miss"] = spares or "port" in settings
    return run.scene.cluster.impair(*sides, **settings, **options), Effect(**settings)


def tc(run: Measurement, qdisc: str, **settings: Any) -> Injection:
    """Add a qdisc to the eth0 of each end whose packets the case impairs."""
    client, server = run.placement.names
    owners = {"requests": [client], "responses": [server], "both": [client, server]}

    async def on_each(command: str) -> None:
        for owner in owners[run.values["direction"]]:
            await run.scene.cluster.exec(owner, *command.split(), check=True)

    @contextlib.asynccontextmanager
    async def added() -> AsyncIterator[None]:
        await on_each(f"tc qdisc add dev eth0 root {qdisc}")
        try:
            yield
        finally:
            await on_each("tc qdisc del dev eth0 root")

    return added(), Effect(**settings)


def unrelated_changes(run: Measurement) -> Injection:
    """Add and heal faults of other machines and pods while the traffic flows."""
    cluster = run.scene.cluster

    async def change() -> None:
        await asyncio.sleep(DELAY_S)
        async with (
            cluster.impair("node-0", "etcd", delay=0.001, may_miss=True),
            cluster.cut("bank/client", may_miss=True),
        ):
            await asyncio.sleep(DELAY_S)

    @contextlib.asynccontextmanager
    async def changing() -> AsyncIterator[None]:
        async with asyncio.TaskGroup() as group:
            group.create_task(change())
            yield

    return changing(), Effect()


def _rate(run: Measurement) -> int:
    """Return a quarter of the rate at which the case sends."""
    return int(run.wire.total.low * 8 / (4 * INTERVAL_S))


def _tbf(run: Measurement, queue: str = "") -> Injection:
    """With ``queue``, that parameter makes the queue too short for the traffic."""
    rate, size = _rate(run), int(run.wire.total.high)
    burst = max(20 * size // run.wire.packets, 8000)
    queue_bytes = burst + 40 * size if queue else 0
    queue = {
        "": "limit 10mb",
        "limit": f"limit {queue_bytes}",
        "latency": f"latency {40 * size * 8 / rate:.6f}s",
    }[queue]
    qdisc = f"tbf rate {rate}bit burst {burst} {queue}"
    return tc(run, qdisc, rate=rate, burst=burst, queue_bytes=queue_bytes)


def _row(
    name: str,
    options: str,
    *faults: Callable[[Measurement], Injection],
    allows: Callable[[Mapping[str, str]], bool] = _is_valid,
    **dimensions: tuple[str, ...],
) -> Row:
    """``name`` begins with the kind; ``dimensions`` replace those of ``DIMENSIONS``."""

    async def measure(scene: LinkScene, case: Case) -> list[str]:
        run = Measurement(scene, case)
        return await run.run([fault(run) for fault in faults])

    kind = name.partition("-")[0]
    defaults = DIMENSIONS | ({"sides": (*DEVICES,)} if kind in ("netem", "tbf") else {})
    return Row(name, kind, (*options.split(),), link_scene, measure, defaults | dimensions, allows)


def _impair_row(name: str, **settings: Any) -> Row:
    sides = _WITH_PODS if "port" in settings else DIMENSIONS["sides"]
    options = " ".join(["one_way", *settings])
    return _row(f"impair-{name}", options, lambda run: impair(run, **settings), sides=sides)


def _netem_row(parameters: str, **settings: Any) -> Row:
    name = [*settings][-1]
    return _row(f"netem-{name}", name, lambda run: tc(run, f"netem {parameters}", **settings))


async def _unreachable_host(scene: LinkScene, case: Case) -> list[str]:
    """A partition also drops ARP, so within a minute ping reports an error."""
    cluster, hosts = scene.cluster, ("host-0", "host-1")
    one_way = case.values["direction"] != "both"
    error = "Destination Host Unreachable" if case.setup.family == "ipv4" else "Address unreachable"
    await scene.until_reachable(*hosts)
    async with cluster.cut("node-0", "node-1", one_way=one_way):
        pings = await asyncio.gather(
            *(
                cluster.exec(client, "ping", "-c", "60", "-W", "1", scene.address(server)[0])
                for client, server in (hosts[::-1], hosts)[: 1 if one_way else 2]
            )
        )
    await scene.until_reachable(*hosts)
    await scene.until_reachable("client", "server")
    return [f"no {error!r} in {each.stdout[-300:]!r}" for each in pings if error not in each.stdout]


# The reference for a full queue needs exact times, and one packet for each message.
_FULL_QUEUE: Final[dict[str, Any]] = {
    "time": ("virtual",),
    "protocol": ("udp",),
    "packets": ("small", "full", "burst"),
    "direction": ("requests", "responses"),
}
_NAMESPACED: Final[dict[str, Any]] = {"sides": (*IN_NAMESPACE,)}

LINK_ROWS: Final = (
    _row("cut", "one_way", cut),
    _row("cut-loss", "loss", partial_cut),
    _row("cut-namespace", "namespace", cut, **_NAMESPACED),
    Row(
        "cut-arp",
        "cut",
        ("one_way",),
        link_scene,
        _unreachable_host,
        {"time": ("virtual",), "direction": ("both", "requests")},
    ),
    _impair_row("loss", loss=PERCENT),
    _impair_row("delay", delay=DELAY_S),
    _impair_row("jitter", delay=DELAY_S, jitter=JITTER_S),
    _impair_row("duplicate", duplicate=2 * PERCENT),
    _impair_row("reorder", delay=DELAY_S, reorder=2 * PERCENT),
    _impair_row("corrupt", corrupt=PERCENT),
    _impair_row("several", loss=10, delay=DELAY_S, duplicate=100),
    _impair_row("port", loss=PERCENT, delay=DELAY_S, port=POD_PORT),
    _impair_row("other-port", loss=100, port=POD_PORT + 1),
    _row("impair-rate", "rate", lambda run: impair(run, rate=_rate(run)), allows=_has_exact_times),
    _row(
        "impair-rate-and-others",
        "rate",
        lambda run: impair(run, rate=_rate(run)),
        unrelated_changes,
        allows=_has_exact_times,
        sides=("nodes", "pods", "one-pod"),
    ),
    _row(
        "impair-mtu-fits",
        "mtu",
        lambda run: impair(run, spares=True, mtu=int(run.wire.largest.high)),
    ),
    _row("impair-mtu-exceeded", "mtu", lambda run: impair(run, mtu=int(run.wire.largest.low) - 1)),
    _row("impair-namespace", "namespace", lambda run: impair(run, delay=DELAY_S), **_NAMESPACED),
    _row(
        "impair-nested",
        "delay loss",
        lambda run: impair(run, delay=DELAY_S / 2, loss=15),
        lambda run: impair(run, delay=DELAY_S / 2, loss=15),
    ),
    _row(
        "impair-nodes-and-pods",
        "delay",
        lambda run: impair(run, delay=DELAY_S),
        lambda run: impair(run, ("client", "server"), delay=DELAY_S / 2),
        sides=("nodes",),
    ),
    _netem_row(f"loss {PERCENT}%", loss=PERCENT),
    _netem_row(f"delay {DELAY_S}s", delay=DELAY_S),
    _netem_row(f"delay {DELAY_S}s {JITTER_S}s", delay=DELAY_S, jitter=JITTER_S),
    _netem_row(f"duplicate {2 * PERCENT}%", duplicate=2 * PERCENT),
    _netem_row(f"delay {DELAY_S}s reorder {2 * PERCENT}%", delay=DELAY_S, reorder=2 * PERCENT),
    _netem_row(f"corrupt {PERCENT}%", corrupt=PERCENT),
    _row(
        "netem-rate",
        "rate",
        lambda run: tc(run, f"netem rate {_rate(run)}bit", rate=_rate(run)),
        allows=_has_exact_times,
    ),
    _row(
        "netem-limit",
        "limit",
        lambda run: tc(run, "netem delay 45500us limit 25", delay=0.0455, queue_packets=25),
        # At a node, each of the cluster's own packets takes the place of a message.
        sides=("pod-device",),
        **_FULL_QUEUE,
    ),
    _row("tbf-rate", "rate burst", _tbf, allows=_has_exact_times),
    _row("tbf-limit", "limit", lambda run: _tbf(run, "limit"), **_FULL_QUEUE),
    _row("tbf-latency", "latency", lambda run: _tbf(run, "latency"), **_FULL_QUEUE),
)
