"""Password hashes like etcd's (bcrypt, ``$2a$``), verified outside the event loop."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from podwire.etcd.core.errors import PASSWORD_TOO_LONG, TOO_MANY_REQUESTS, EtcdError

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable
    from concurrent.futures import ThreadPoolExecutor

# bcrypt uses no more.  Go's refuses to hash longer passwords, and truncates when verifying.
MAX_PASSWORD_BYTES = 72
# --bcrypt-cost: golang.org/x/crypto/bcrypt's MinCost, MaxCost and DefaultCost.
MIN_COST, MAX_COST, DEFAULT_COST = 4, 31, 10
# Up to this cost verifying takes 4 ms, little enough to do without the thread.
INLINE_COST = 6
# Passwords that may wait for the thread: 3 s of work at the default cost.
MAX_CHECKS = 64
# Cached verified passwords; when there are more, the cache is cleared.
MAX_VERIFIED = 10_000


class PasswordHasher:
    """Hashes and verifies passwords; ``cost`` is log2 of the rounds (10: about 50 ms)."""

    def __init__(self, cost: int = DEFAULT_COST) -> None:
        # Like etcd, which also warns.
        self._cost = cost if MIN_COST <= cost <= MAX_COST else DEFAULT_COST

    def hash(self, password: str) -> bytes:
        """Return a salted hash; EtcdError for a password longer than 72 bytes."""
        # Imported here because only a server with users needs it.
        import bcrypt

        data = password.encode()
        if len(data) > MAX_PASSWORD_BYTES:
            raise EtcdError(*PASSWORD_TOO_LONG)
        return bcrypt.hashpw(data, bcrypt.gensalt(self._cost, prefix=b"2a"))

    def matches(self, password: str, hashed: bytes) -> bool:
        """Whether a hash is of this password; False for an invalid hash."""
        import bcrypt

        try:
            return bcrypt.checkpw(password.encode()[:MAX_PASSWORD_BYTES], hashed)
        except ValueError:
            return False


def _cost_of(hashed: bytes) -> int:
    """Return the cost in a hash (``$2a$10$…``), 0 for an invalid one."""
    cost = hashed[4:6]
    return int(cost) if cost.isdigit() else 0


class PasswordChecks:
    """Verifies passwords in one thread, so that attempts to guess them don't block other calls.

    A keyed digest of a verified password is cached, and concurrent checks of the same password
    share one, so that many clients of one user cost one bcrypt.  The digest's key is random and
    only in memory.
    """

    def __init__(self, hasher: PasswordHasher, loop: asyncio.AbstractEventLoop) -> None:
        self._hasher = hasher
        self._loop = loop
        self._key = os.urandom(32)
        # hash -> digest of the password that matched it
        self._verified: dict[bytes, bytes] = {}
        # (hash, digest) -> callbacks of the checks in progress
        self._pending: dict[tuple[bytes, bytes], list[Callable[[bool], None]]] = {}
        self._pool: ThreadPoolExecutor | None = None

    def check(self, password: str, hashed: bytes, callback: Callable[[bool], None]) -> None:
        """Call ``callback`` with whether they match, immediately or later.

        Raises EtcdError if too many passwords are waiting.
        """
        # Imported here because only a server with users needs it.
        import hmac

        digest = hmac.digest(self._key, password.encode(), "sha256")
        if hmac.compare_digest(self._verified.get(hashed, b""), digest):
            callback(True)
        elif _cost_of(hashed) <= INLINE_COST:
            callback(self._remember(hashed, digest, self._hasher.matches(password, hashed)))
        elif (hashed, digest) in self._pending:
            self._pending[hashed, digest].append(callback)
        elif len(self._pending) >= MAX_CHECKS:
            raise EtcdError(*TOO_MANY_REQUESTS)
        else:
            self._pending[hashed, digest] = [callback]
            if self._pool is None:
                from concurrent.futures import ThreadPoolExecutor

                self._pool = ThreadPoolExecutor(1, thread_name_prefix="etcd.bcrypt")
            checking = self._loop.run_in_executor(
                self._pool, self._hasher.matches, password, hashed
            )
            checking.add_done_callback(lambda done: self._on_checked(hashed, digest, done))

    def _remember(self, hashed: bytes, digest: bytes, matches: bool) -> bool:
        if matches:
            if len(self._verified) >= MAX_VERIFIED:
                self._verified.clear()
            self._verified[hashed] = digest
        return matches

    def _on_checked(self, hashed: bytes, digest: bytes, done: asyncio.Future[bool]) -> None:
        waiting = self._pending.pop((hashed, digest))
        if not done.cancelled():
            matches = self._remember(hashed, digest, done.result())
            for callback in waiting:
                callback(matches)

    def close(self) -> None:
        """Cancel pending checks without calling their callbacks."""
        if self._pool is not None:
            self._pool.shutdown(cancel_futures=True)
