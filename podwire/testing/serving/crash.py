"""Disposes of a crashed instance as SIGKILL would: none of its code runs again.

Its tasks are never resumed.  They only count as cancelled, and Python later frees them without
finalizers.  Its threads end without executing an instruction.  What it held of the objects that it
shares with other code is released on its behalf.
"""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances import freezer
from podwire.testing.instances.holdings import LOOP_HOLDINGS, THREAD_HOLDINGS
from podwire.testing.instances.instance import CURRENT, outside_pods
from podwire.testing.instances.ownership import held_by_the_living
from podwire.testing.instances.waiters import end_task, remove_task_waiter
from podwire.testing.serving import files, interpreter_exit, stragglers, unix_sockets
from podwire.testing.serving.crash_hooks import detach_finalizers
from podwire.testing.serving.shared_clients import forget_tasks, release_task_locks
from podwire.testing.serving.threads import end_threads
from podwire.testing.simulation.membership import THREAD

if TYPE_CHECKING:
    import asyncio

    from podwire.testing.instances.instance import Instance

# These protocols only store what happens to their connection.  A shared client, such as a
# module-level session, needs that to replace the dead pod's connections.
PASSIVE_PROTOCOLS: Final = (
    "asyncio.streams.StreamReaderProtocol",
    "aiohttp.client_proto.ResponseHandler",
    "anyio._backends._asyncio.StreamProtocol",
)


def abandon(instance: Instance, program: object, sockets: list[Any]) -> asyncio.Future[None]:
    """Dispose of an instance that has just been killed, with the sockets that it had open.

    Returns a future that is done when its threads have ended and its locks are free.
    """
    transports = [each for each in sockets if hasattr(each, "report_loss")]
    roots = [program, *(each.get_protocol() for each in transports)]
    # Only weak references may lead to a waiting task.
    roots += freezer.tasks(instance.loop, CURRENT, instance)
    roots += [attributes for _, attributes in list(instance.thread_locals.values())]
    if instance.modules is not None:
        roots += instance.modules.values()
    has_running_threads = THREAD.simulation is None and bool(instance.threads)
    instance.remains.loops.append(instance.loop)
    living = functools.partial(held_by_the_living, instance.loop, instance.threads)
    instance.remains.held_by_the_living = living
    instance.is_unwinding = True
    work = _abandon(instance, roots, transports, has_running_threads=has_running_threads)
    return instance.loop.create_task(work, name="served.abandon", context=outside_pods())


def free(instance: Instance) -> None:
    """Let Python free the objects of an abandoned instance."""
    interpreter_exit.remember(instance)
    detach_finalizers(instance)
    forget_tasks(instance.remains.objects())
    instance.thread_locals.clear()
    instance.remains.clear()


async def _abandon(
    instance: Instance, roots: list[object], transports: list[Any], *, has_running_threads: bool
) -> None:
    _abandon_tasks(instance, roots)
    for transport in transports:
        if _is_passive(transport.get_protocol()):
            transport.report_loss()
    unix_sockets.close(instance)
    end_threads(instance)
    LOOP_HOLDINGS.release(instance)
    THREAD_HOLDINGS.release(instance, except_threads=instance.threads.copy())
    if has_running_threads:
        await stragglers.stop_after_crash(instance)
        files.release(instance)  # they may have filled buffers or taken locks in the meantime


def _abandon_tasks(instance: Instance, roots: list[object]) -> None:
    loop = instance.loop
    tasks = freezer.tasks(loop, CURRENT, instance)
    for task in tasks:
        end_task(task)
    callbacks = freezer.callbacks(loop, CURRENT, instance)
    instance.remains.add([*tasks, *roots, *callbacks])
    instance.remains.has_tasks = True
    for task in tasks:
        remove_task_waiter(task)
    release_task_locks(instance.remains.objects(), set(tasks))
    freezer.discard(loop, CURRENT, instance)


def _is_passive(protocol: Any) -> bool:
    name = f"{type(protocol).__module__}.{type(protocol).__qualname__}"
    if name == "asyncio.sslproto.SSLProtocol":
        return _is_passive(protocol._app_protocol)
    return name in PASSIVE_PROTOCOLS
