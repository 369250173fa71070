"""The proxy's listeners, which are open exactly while etcd is connected.

So clients see an outage as they do without the hub: their connections are lost, and new ones are
refused.  Nothing that was cached outlives the connection, because etcd may return with other data.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import ssl
from typing import TYPE_CHECKING, Final

from podwire.cluster.components.hub_addresses import etcd_address
from podwire.cluster.multihost.hub.etcd.connection import READ_BYTES, Connection
from podwire.cluster.multihost.hub.etcd.dispatcher import Forwarder
from podwire.emulator.base.backoff import BackoffPolicy
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.notices import ETCD
from podwire.emulator.base.single_error import single_error
from podwire.emulator.base.task_groups import start_if_open
from podwire.emulator.host.sockets.peer_uid import PeerUidCheck
from podwire.etcd.client.access import client_tls
from podwire.etcd.client.channel import DIAL_TIMEOUT_S, Channel, split_endpoint
from podwire.etcd.client.client import DEFAULT_TIMEOUT_S
from podwire.etcd.core.access import NO_ACCESS
from podwire.etcd.core.errors import EtcdError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.role import RoleEnv
    from podwire.etcd.core.access import EtcdAccess

# The pauses between attempts to reach etcd.
REDIAL: Final = BackoffPolicy(0.02, 0.25)
BACKLOG: Final = 1024
# The time for a client's first bytes, which show its protocol.
FIRST_BYTES_TIMEOUT_S: Final = 60.0
# No method of HTTP/1.1 begins like the preface of HTTP/2.
_HTTP2: Final = b"PRI"


async def run(plan: ClusterPlan, env: RoleEnv) -> None:
    """Serve the nodes of this machine.

    For an external etcd, the first machine's hub also takes the embedded etcd's address, to which
    the other machines connect.  Only this hub needs a route to etcd, and its credentials.
    """
    addresses = [etcd_address(plan)]
    if not plan.embedded_etcd:
        addresses.append((plan.etcd_host, plan.etcd_port))
    await EtcdProxy(addresses, plan.etcd_endpoints, env, plan.spec.etcd_access).run()


class EtcdProxy:
    """Serves etcd's API at ``addresses`` without TLS; ``access`` is added to the calls."""

    def __init__(
        self,
        addresses: Sequence[tuple[str, int]],
        endpoints: Sequence[str],
        env: RoleEnv,
        access: EtcdAccess = NO_ACCESS,
    ) -> None:
        self._addresses = addresses
        self._endpoints = endpoints
        self._env = env
        self._access = access
        # Even in an open cluster, the host's other users do not get the use of etcd's credentials.
        self._guard = PeerUidCheck(env.log) if access.user or access.cert else env.guard
        self._is_ready = False

    async def run(self) -> None:
        """Serve until cancelled; raises UsageError if an address is in use."""
        pause_s = REDIAL.initial_s
        while True:
            channel = Channel(
                self._endpoints,
                access=self._access,
                ssl=None,
                rng=self._env.rng,
                timeout_s=DEFAULT_TIMEOUT_S,
                notices=self._env.server(ETCD),
            )
            try:
                connection = await channel.connect()
            except EtcdError:
                self._report_ready()
                pause_s = REDIAL.after(pause_s)
            else:
                pause_s = REDIAL.initial_s
                lost = asyncio.Event()
                connection.on_lost = lost.set
                if connection.gone:
                    continue
                with contextlib.suppress(_LostError), single_error():
                    async with asyncio.TaskGroup() as tasks:
                        await self._serve(channel, lost, tasks)
                        raise _LostError
            finally:
                await channel.close()
            await asyncio.sleep(pause_s)

    def _report_ready(self) -> None:
        if not self._is_ready:
            self._is_ready = True
            self._env.ready("etcd proxy")

    async def _serve(self, channel: Channel, lost: asyncio.Event, tasks: asyncio.TaskGroup) -> None:
        forwarder = Forwarder(channel, tasks, has_user=bool(self._access.user))
        clients: set[Connection] = set()
        servers: list[asyncio.Server] = []
        is_open = True

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            if not is_open:
                writer.transport.abort()
                return
            client = Connection(writer, forwarder.handle)
            task = start_if_open(tasks, self._client(reader, client), name="hub.etcd.client")
            if task is None:
                writer.transport.abort()
                return
            clients.add(client)
            task.add_done_callback(lambda _: clients.discard(client))

        try:
            for host, port in self._addresses:
                try:
                    listener = self._guard.listen(host, port, "etcd")
                except OSError as error:
                    raise UsageError(
                        f"the hub cannot listen on {host}:{port}: {os.strerror(error.errno or 0)}; "
                        "stop the program that uses the port"
                    ) from None
                servers.append(await asyncio.start_server(accept, sock=listener, backlog=BACKLOG))
            self._report_ready()
            await lost.wait()
        finally:
            is_open = False
            for server in servers:
                server.close()
            for client in clients:
                client.cancel_calls()
                client.writer.transport.abort()

    async def _client(self, reader: asyncio.StreamReader, client: Connection) -> None:
        writer = client.writer
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
            async with asyncio.timeout(FIRST_BYTES_TIMEOUT_S):
                first = await reader.readexactly(len(_HTTP2))
            if first == _HTTP2:
                await client.serve(reader, first)
            else:
                await self._relay(reader, writer, first)

    async def _relay(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, first: bytes
    ) -> None:
        """Relay HTTP/1.1 (the v2 API, JSON, /health) over a separate connection, without a user."""
        for endpoint in self._endpoints:
            host, port, is_https = split_endpoint(endpoint)
            tls = client_tls(self._access) or (ssl.create_default_context() if is_https else None)
            try:
                async with asyncio.timeout(DIAL_TIMEOUT_S):
                    responses, requests = await asyncio.open_connection(host, port, ssl=tls)
            except OSError:
                continue
            with contextlib.closing(requests):
                requests.write(first)
                sending = asyncio.create_task(_copy(reader, requests), name="hub.etcd.relay")
                try:
                    await _copy(responses, writer)
                finally:
                    sending.cancel()
            return


class _LostError(Exception):
    """Ends the tasks of a lost connection."""


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    try:
        while data := await reader.read(READ_BYTES):
            writer.write(data)
            await writer.drain()
        if writer.can_write_eof():
            writer.write_eof()
        else:
            writer.close()
    except OSError:
        writer.transport.abort()
