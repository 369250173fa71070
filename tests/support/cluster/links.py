"""Two machines in this process, with a real port on the loopback address."""

import asyncio
import contextlib

from podwire.cluster.multihost.link.dialer import dial, enroll
from podwire.cluster.multihost.link.enrollment import (
    make_application,
    make_first_identity,
    sign_application,
)
from podwire.cluster.multihost.link.identity import Identity, ensure_token, read_token
from podwire.cluster.multihost.link.listener import listen
from tests.support.waiting import until


class FirstMachine:
    """Accepts every application, and the links of the machines in ``known``."""

    def __init__(self, directory):
        self.directory = directory
        self.pki = directory / "a"
        self.identity = make_first_identity(self.pki, "a")
        self.token = ensure_token(self.pki)
        self.known = {}
        self.accepted = []
        self.dialed = []
        self.error = None
        self.address = None

    async def decide(self, application, host):
        if self.error is not None:
            raise self.error
        signed = sign_application(self.pki, application, ["127.9.1.5"])
        self.known[application["machine"]] = signed.fingerprint
        return {
            "cluster": "lab",
            "loopback_range": 9,
            "spec": {},
            "roster": {"large": "x" * 1_000_000},
            "files": signed.files,
        }

    def application(self, name="b"):
        return make_application(self.directory / name, name, 2, 0)

    async def join(self, name="b"):
        welcome = await enroll(self.address, self.token, self.application(name))
        install_files(self.directory / name, welcome["files"])
        return Identity.load(self.directory / name)

    async def dial(self, identity):
        """Return both sides of a link, the dialer's first."""
        expected = self.identity.name, self.identity.fingerprint
        link = await dial(self.address, identity, lambda *it: it == expected, self.dialed.append)
        return link, self.accepted[-1]


@contextlib.asynccontextmanager
async def first_machine(directory):
    first = FirstMachine(directory)
    listener = await listen(
        "127.0.0.1",
        0,
        first.identity,
        lambda name, fingerprint: first.known.get(name) == fingerprint,
        first.accepted.append,
        first.decide,
        lambda: read_token(first.pki),
    )
    first.address = "127.0.0.1", listener.port
    before = asyncio.all_tasks()
    try:
        yield first
    finally:
        listener.close()
        links = first.accepted + first.dialed
        for link in links:
            link.close()
        await until(lambda: all(link._channel._is_lost for link in links))
        await until(
            lambda: (
                not listener._handshakes
                and asyncio.all_tasks() <= before | {asyncio.current_task()}
            )
        )
        # The last steps of the TLS shutdowns.
        for _ in range(20):
            await asyncio.sleep(0)


def install_files(pki, files):
    """Write the files that the first machine has issued into a member's ``pki`` directory."""
    pki.mkdir(parents=True, exist_ok=True)
    for name, data in files.items():
        (pki / name).write_bytes(data)
