"""getaddrinfo of a pod's programs: /etc/hosts, then the name servers of /etc/resolv.conf."""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Mapping

    from podwire.emulator.net.aio.stack import StackNetwork


class Resolver:
    """Resolves names as the libc (``glibc`` or ``musl``) of a container's image would.

    ``read`` returns a file of the container, or raises OSError.  ``env`` is the process's
    environment.
    """

    def __init__(
        self,
        network: StackNetwork,
        read: Callable[[str], bytes],
        libc: str,
        rng: random.Random,
        env: Mapping[str, str] | None = None,
    ) -> None:
        self.network = network
        self._read = read
        self.libc = libc
        self.rng = rng
        self._env = env or {}
        self._ipv4_only = False

    def for_process(self, env: Mapping[str, str], *, ipv4_only: bool) -> Resolver:
        """The resolver of a process with this environment; ``ipv4_only`` omits AAAA queries."""
        resolver = copy.copy(self)
        resolver._env, resolver._ipv4_only = env, ipv4_only
        return resolver

    async def __call__(self, name: str) -> list[str]:
        """The IPv4 addresses of a name; raises socket.gaierror."""
        if found := self.from_hosts(name):
            return found
        # Many nodes never ask, and it takes 3 MB.
        from podwire.emulator.userland.dns.queries import look_up

        return await look_up(
            self.network, name, self.resolv_conf(), self.libc, self.rng, ipv4_only=self._ipv4_only
        )

    def resolv_conf(self) -> str:
        """The text of /etc/resolv.conf, with the changes that the environment makes."""
        from podwire.emulator.userland.dns.core.resolv_conf import with_environment

        config = self._text("/etc/resolv.conf")
        return config if self.libc == "musl" else with_environment(config, self._env)

    def _text(self, path: str) -> str:
        try:
            return self._read(path).decode("utf-8", "replace")
        except OSError:
            return ""

    def from_hosts(self, name: str) -> list[str]:
        """The addresses that /etc/hosts has for a name."""
        wanted = name.lower().rstrip(".")
        found = []
        for line in self._text("/etc/hosts").splitlines():
            address, *names = line.partition("#")[0].split() or [""]
            if "." in address and wanted in (each.lower() for each in names):
                found.append(address)
        return found
