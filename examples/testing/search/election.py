"""An operator whose leader keeps a ConfigMap up to date, with the election of kubernetes_asyncio.

The planted bug: the operator trusts the library to stop it when it has lost its Lease.  The library
learns that only from a response, so a leader that is partitioned or paused acts in the next
leader's term.  The corrected operator also checks on its own clock that its Lease is still valid.
"""

import asyncio
import contextlib
import logging
import signal
import socket
import time

import aiohttp
from kubernetes_asyncio import client, config
from kubernetes_asyncio.leaderelection import electionconfig, leaderelection
from kubernetes_asyncio.leaderelection.resourcelock.leaselock import LeaseLock

LEASE_S = 4
RENEW_DEADLINE_S = 3
RETRY_S = 1
API_ERRORS = (aiohttp.ClientError, client.ApiException, TimeoutError)

# The library logs each lost race for the Lease as an exception.
logging.getLogger("kubernetes_asyncio.leaderelection").setLevel(logging.CRITICAL)


class Election(leaderelection.LeaderElection):
    """Remembers when the leader's term began, and when its Lease expires."""

    term, expires = "", 0.0

    async def try_acquire_or_renew(self) -> bool:
        began = time.monotonic()
        with contextlib.suppress(*API_ERRORS):
            if await super().try_acquire_or_renew():
                assert self.observed_record is not None
                self.term, self.expires = str(self.observed_record.acquire_time), began + LEASE_S
                return True
        return False


async def operator(terms: list[str], *, checks_expiry: bool) -> None:
    """Run until SIGTERM or the loss of the Lease; append the term of each action to ``terms``."""

    async def lead() -> None:
        while True:
            if not checks_expiry or time.monotonic() < election.expires:
                terms.append(election.term)
                with contextlib.suppress(*API_ERRORS):
                    await client.CoreV1Api(api).patch_namespaced_config_map(
                        "status", "default", {"data": {"leader": name}}, _request_timeout=1
                    )
            await asyncio.sleep(1)

    name = socket.gethostname()
    config.load_incluster_config()
    task = asyncio.current_task()
    assert task is not None
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, task.cancel)
    async with client.ApiClient() as api:
        lock = LeaseLock("operator", "default", name, api)
        # The library accepts None as the last callback, although its annotation does not.
        settings = electionconfig.Config(lock, LEASE_S, RENEW_DEADLINE_S, RETRY_S, lead, None)  # type: ignore[arg-type]
        election = Election(settings)
        with contextlib.suppress(asyncio.CancelledError):
            await election.run()
