"""Breaks links and machines of a running cluster, and mends them."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.node.core.cuts import Cut, format_cuts, parse_cuts
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.files.replace_file import replace_file
from podwire.emulator.cluster.client.status import check_api_server, supervisor_of
from podwire.emulator.cluster.state.directory import CUTS
from podwire.emulator.host.control.node import NodeClient

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping

    Cuts = tuple[Cut, ...]

# Nodes that run apply a cut in milliseconds; one that hangs reads the file when it is healed.
TELL_TIMEOUT_S: Final = 3.0
MAX_SHOWN: Final = 10
PERCENTAGES: Final = ("loss", "duplicate", "reorder", "corrupt")
# A node starts within a second or two, many on a busy host take longer.
START_TIMEOUT_S: Final = 60.0


def parse_names(
    text: str, known: Collection[str], where: str, *, hint: str = ""
) -> tuple[str, ...]:
    """Split "a,b" and check the names; raises UsageError with the known ones and a ``hint``."""
    names = tuple(dict.fromkeys(filter(None, text.split(","))))
    wrong = next((name for name in names if name not in known), None)
    if wrong is not None or not names:
        shown = ", ".join([*known][:MAX_SHOWN])
        more = f" and {len(known) - MAX_SHOWN} more" if len(known) > MAX_SHOWN else ""
        raise UsageError(
            f"{where}: unknown name {wrong or text!r} (available: {shown}{more}){hint}"
        )
    return names


def machines_of(status: dict[str, Any]) -> list[str]:
    """The names of a cluster's machines, the nodes first."""
    return [node["name"] for node in status["nodes"]] + ["controlplane", "etcd"]


def servers_at_fault(status: dict[str, Any]) -> str:
    """Those without which no node becomes ready, as words; "" if they work."""
    return " and ".join(name for name in ("etcd", "controlplane") if status[name].get("fault"))


def at_links(status: dict[str, Any], names: Iterable[str]) -> tuple[str, ...]:
    """The machines whose links carry the packets of these, some of which run on a node."""
    hosts = {node["ip"]: node["name"] for node in status["nodes"]}
    servers = {
        server["name"]: server.get("ip") for server in (status["controlplane"], status["etcd"])
    }
    return tuple(dict.fromkeys(hosts.get(servers.get(name), name) for name in names))


def read_cuts(directory: str) -> Cuts:
    """The links of a cluster that are cut."""
    try:
        return parse_cuts(Path(directory, CUTS).read_text())
    except FileNotFoundError:
        return ()


async def change_cuts(status: dict[str, Any], change: Callable[[Cuts], Cuts]) -> None:
    """Replace the cut links by ``change`` of them, and have all nodes apply it."""
    directory = status["directory"]
    lock = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX)
        old = read_cuts(directory)
        new = change(old)
        if new != old:
            replace_file(Path(directory, CUTS), format_cuts(new).encode())
    except OSError as error:
        raise PodwireError(f"cannot write to {directory}: {error.strerror}") from None
    finally:
        os.close(lock)
    # Also those that are only starting: they may have read the old links, which keep them from it.
    await asyncio.gather(*(_tell(node) for node in status["nodes"] if not node.get("fault")))


async def _tell(node: dict[str, Any]) -> None:
    # A node that does not answer reads the file when it starts again.
    with contextlib.suppress(PodwireError, OSError):
        async with asyncio.timeout(TELL_TIMEOUT_S), NodeClient(node["control"]) as client:
            await client.read_cuts()


def check_impairment(**fields: float) -> None:
    """Raise UsageError unless these fields of ``Cut`` make a link a bad one."""
    for name, value in fields.items():
        if name in PERCENTAGES and not 0 <= value <= 100:
            raise UsageError(f"{name} must be between 0 and 100 percent, got {value:g}")
        if value < 0:
            raise UsageError(f"{name.removesuffix('_s')} must not be negative, got {value:g}")
    if not any(fields.values()):
        raise UsageError(
            "impair needs at least one of loss, delay, rate, duplicate, reorder or corrupt"
        )


def list_pods_of(status: dict[str, Any]) -> Callable[[], Awaitable[Iterable[Mapping[str, Any]]]]:
    """A function that asks the API server for all pods."""

    async def list_pods() -> Iterable[Mapping[str, Any]]:
        check_api_server(status)
        # Imported for links of pods alone: the client takes longer than all else of the command.
        from podwire.emulator.kube.client.config import KubeConfig
        from podwire.emulator.kube.client.resource import PODS
        from podwire.emulator.kube.client.rest import RestClient

        async with RestClient(KubeConfig.from_file(status["kubeconfig"])) as client:
            return (await client.list(PODS)).items

    return list_pods


async def impair_link(
    status: dict[str, Any],
    near: str,
    far: str | None = None,
    *,
    one_way: bool = False,
    replaces: bool = True,
    **impairment: float,
) -> Cut:
    """Make the link between two groups of machines or pods, ``a,b``, a bad one.

    ``impairment`` has fields of ``Cut``.  Without ``far`` all packets of the first group suffer.
    It takes the place of an earlier one of the same link, unless ``replaces`` is false: then the
    worse of both counts.  Raises UsageError.
    """

    pods = list_pods_of(status)
    made = await plan_cut(status, pods, near, far, one_way=one_way, **impairment)
    await change_cuts(status, lambda cuts: with_cut(cuts, made) if replaces else (*cuts, made))
    return made


def with_cut(cuts: Cuts, made: Cut) -> Cuts:
    """Add a new cut in place of one of the same link."""
    link = (made.machines, made.others, made.program)
    return (*(cut for cut in cuts if (cut.machines, cut.others, cut.program) != link), made)


def without_cut(cuts: Cuts, ended: Cut) -> Cuts:
    """End one cut; there can be others like it."""
    at = cuts.index(ended) if ended in cuts else len(cuts)
    return cuts[:at] + cuts[at + 1 :]


async def plan_cut(
    status: dict[str, Any],
    list_pods: Callable[[], Awaitable[Iterable[Mapping[str, Any]]]],
    near: str,
    far: str | None = None,
    *,
    one_way: bool = False,
    **impairment: float,
) -> Cut:
    """The cut that ``impair_link`` makes."""
    known = machines_of(status)
    wanted = [[*filter(None, names.split(","))] for names in (near, far or "")]
    pods: dict[str, str] = {}
    if any(name not in known for name in (*wanted[0], *wanted[1])):
        pods = _pod_addresses(known, await list_pods(), wanted)
    if pods:
        one, two = (tuple(dict.fromkeys(map(_qualified, names))) for names in wanted)
    else:
        one = at_links(status, parse_names(near, known, "link"))
        two = () if far is None else at_links(status, parse_names(far, known, "link"))
        if impairment.get("port"):
            raise UsageError("link: a port can be selected only for links between pods")
    if both := {*one} & {*two}:
        raise UsageError(f"link: {min(both)} is on both sides of the link")
    nodes = {node["name"] for node in status["nodes"]}
    if not pods and two and not nodes & {*one, *two}:
        raise UsageError(
            "link: traffic between controlplane and etcd is not emulated; use 'podwire hang etcd' "
            "to make etcd unresponsive"
        )
    values: dict[str, Any] = impairment
    return Cut(one, two, one_way=one_way, pods=tuple(pods.items()), **values)


def _qualified(pod: str) -> str:
    return pod if "/" in pod else f"default/{pod}"


def _pod_addresses(
    machines: Collection[str], listed: Iterable[Mapping[str, Any]], groups: list[list[str]]
) -> dict[str, str]:
    """The addresses of pods by ``namespace/name``; raises UsageError unless all names are pods."""
    from podwire.emulator.kube.client.meta import key_of

    by_name = {key_of(pod): pod for pod in listed}
    names = [*groups[0], *groups[1]]
    for name in names:
        if name not in machines and _qualified(name) not in by_name:
            parse_names(name, machines, "link", hint=_hint_at_pods(name, by_name))  # it raises
    found = {}
    for name in names:
        pod = by_name.get(_qualified(name))
        if pod is None:
            raise UsageError(
                f"link: {name!r} is a node or server, but the other names are pods; do not mix them"
            )
        if pod["spec"].get("hostNetwork"):
            node = pod["spec"].get("nodeName")
            raise UsageError(
                f"link: pod {name!r} uses its node's network (hostNetwork); name {node} instead"
            )
        ip = (pod.get("status") or {}).get("podIP")
        if not ip:
            raise UsageError(f"link: pod {name!r} has no address yet")
        found[_qualified(name)] = str(ip)
    return found


def _hint_at_pods(name: str, pods: Iterable[str]) -> str:
    """Words on pods whose names only begin with this one, as those of a Deployment do."""
    like = sorted(pod for pod in pods if pod.startswith(f"{_qualified(name)}-"))
    more = f" and {len(like) - MAX_SHOWN} more" if len(like) > MAX_SHOWN else ""
    return f"; did you mean pod {', '.join(like[:MAX_SHOWN])}{more}?" if like else ""


async def start_again(status: dict[str, Any], names: Iterable[str]) -> None:
    """End the faults of machines that crashed, hang or have no power; returns when all are ready.

    Those that need a server with a fault of its own are only started.

    Raises PodwireError if one takes too long.
    """
    names = [*names]
    async with supervisor_of(status) as supervisor:
        try:
            async with asyncio.timeout(START_TIMEOUT_S):
                calls = (supervisor.heal(name, names) for name in names)
                await asyncio.gather(*calls)
        except TimeoutError:
            raise PodwireError(
                f"{', '.join(names)}: not ready within {START_TIMEOUT_S:.0f} s; see 'podwire logs'"
            ) from None
