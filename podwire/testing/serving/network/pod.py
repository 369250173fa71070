"""Calls into a pod's network, and its name lookups."""

from __future__ import annotations

import asyncio
import ipaddress
import socket
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base import linux
from podwire.emulator.base.errors import PodwireError
from podwire.testing.instances.instance import Killed, State, outside_pods
from podwire.testing.serving.thread_pauses import pause_if_stopped

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from podwire.testing.instances.instance import Instance

AddressInfo = tuple[socket.AddressFamily, socket.SocketKind, int, str, tuple[Any, ...]]

PROTOCOLS: Final = {socket.SOCK_STREAM: socket.IPPROTO_TCP, socket.SOCK_DGRAM: socket.IPPROTO_UDP}


async def in_kernel[T](
    instance: Instance, function: Callable[..., Coroutine[Any, Any, T]], *args: Any
) -> T:
    """Await a function of the pod's network, which keeps running while the pod is frozen."""
    check_alive(instance)
    try:
        return await kernel_task(instance, _after_changes(instance, function, *args))
    except OSError, PodwireError:
        if instance.check_container is not None:
            await kernel_task(instance, instance.check_container())
        raise


async def _after_changes[T](
    instance: Instance, function: Callable[..., Coroutine[Any, Any, T]], *args: Any
) -> T:
    if (last := instance.last_change) is not None and not last.done():
        await asyncio.wait({last})
    return await function(*args)


def queue_change(
    instance: Instance, function: Callable[..., Coroutine[Any, Any, None]], *args: Any
) -> None:
    """Open or close a listener for a caller that cannot wait; later socket calls wait for it."""

    async def change(previous: asyncio.Task[None] | None) -> None:
        if previous is not None:
            await asyncio.wait({previous})
        await function(*args)

    if instance.state is not State.DEAD and not instance.loop.is_closed():
        instance.last_change = kernel_task(instance, change(instance.last_change))


def kernel_task[T](instance: Instance, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """Start a task outside the pod, which is cancelled when the instance dies."""
    task = instance.loop.create_task(work, name="pod.socket", context=outside_pods())
    instance.sockets[task] = lambda: outside_pods().run(task.cancel)
    task.add_done_callback(instance.sockets.pop, context=outside_pods())
    return task


def check_alive(instance: Instance) -> None:
    """Stop the caller if the container of an instance has exited; it must see no OSError."""
    if instance.state is State.DEAD:
        pause_if_stopped()
        raise Killed


async def resolve(instance: Instance, host: str) -> list[str]:
    """Return the addresses of a name, as the pod's resolver finds them."""
    known = local_addresses(instance, host)
    return known or await in_kernel(instance, instance.network.getaddrinfo, host)


def has_ipv6(instance: Instance) -> bool:
    """Whether the pod has an IPv6 address."""
    return any(":" in each for each in instance.addresses)


def source_address(instance: Instance, destination: str) -> str:
    """Return the address from which the pod sends to an IP address."""
    address = ipaddress.ip_address(destination)
    if mapped := getattr(address, "ipv4_mapped", None):
        return f"::ffff:{source_address(instance, str(mapped))}"
    if address.is_loopback or address.is_unspecified:
        return "127.0.0.1" if address.version == 4 else "::1"
    for own in instance.addresses:
        if ipaddress.ip_address(own).version == address.version:
            return own
    raise linux.error(linux.ENETUNREACH)


def local_addresses(instance: Instance, host: str) -> list[str]:
    """Return ``known_addresses``, or the pod's addresses for its host name."""
    is_own = host == instance.pod and instance.addresses
    return list(instance.addresses) if is_own else known_addresses(host)


def unnamed_addresses(instance: Instance, name: str, family: int, flags: int) -> list[str]:
    """Return what ``getaddrinfo`` gives for no host or localhost; nothing for other names."""
    if name not in ("", "localhost"):
        return []
    both = ["0.0.0.0", "::"] if not name and flags & socket.AI_PASSIVE else ["127.0.0.1", "::1"]
    return both if family == socket.AF_INET6 or has_ipv6(instance) else both[:1]


def host_text(host: str | bytes | None) -> str:
    """Return the ``host`` argument of a socket function as text."""
    return host.decode("idna") if isinstance(host, bytes) else host or ""


def known_addresses(host: str) -> list[str]:
    """Return the address of a literal or of localhost; nothing for a name that needs a lookup."""
    if host in ("", "localhost"):
        return ["127.0.0.1"]
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return []
    return [host]


def lookup_name(host: str | bytes | None, flags: int) -> str:
    """Return what ``getaddrinfo`` has to resolve for these arguments."""
    name = host_text(host)
    if flags & socket.AI_NUMERICHOST and name and known_addresses(name) != [name]:
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")
    return name


def port_number(port: str | bytes | int | None) -> int:
    """Return the number of a port, which may be given as a service name."""
    if isinstance(port, int):
        return port
    text = host_text(port) or "0"
    try:
        return int(text) if text.isdigit() else socket.getservbyname(text)
    except OSError:
        raise socket.gaierror(
            socket.EAI_SERVICE, "Servname not supported for ai_socktype"
        ) from None


def address_infos(addresses: list[str], port: Any, family: int, kind: int) -> list[AddressInfo]:
    """Return addresses in the format of ``getaddrinfo``."""
    found: list[AddressInfo] = []
    for address in addresses:
        own = socket.AF_INET6 if ":" in address else socket.AF_INET
        name = (address, port_number(port), *((0, 0) if ":" in address else ()))
        found += [
            (own, each, protocol, "", name)
            for each, protocol in PROTOCOLS.items()
            if family in (0, own) and kind in (0, each)
        ]
    if not found:
        raise socket.gaierror(socket.EAI_NODATA, "No address associated with hostname")
    return found
