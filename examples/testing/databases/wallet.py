"""A service that records payments in PostgreSQL, and repeats a transaction that has failed.

The planted bug: a COMMIT whose reply is lost looks like a failure, although the transaction may
have committed.  The retry then records the payment again.  In the corrected version, the order is
a unique key, so the retry changes nothing.
"""

import asyncio
import uuid

import asyncpg

TIMEOUT_S = 0.5
ERRORS = (OSError, asyncpg.PostgresError, asyncpg.InterfaceError, asyncpg.InternalClientError)


class Database:
    """A connection that is replaced after each error."""

    def __init__(self, host, port=5432):
        self._url = f"postgresql://postgres@{host}:{port}/postgres?sslmode=disable"
        self._connection = None

    async def transaction(self, statement, *arguments):
        """Repeat a statement in a transaction until it commits, and return its rows."""
        while True:
            try:
                if self._connection is None:
                    self._connection = await asyncpg.connect(
                        self._url, timeout=5, command_timeout=TIMEOUT_S
                    )
                await self._connection.execute("BEGIN")
                rows = await self._connection.fetch(statement, *arguments)
                await self._connection.execute("COMMIT")
                return rows
            except ERRORS:
                self.close()
                await asyncio.sleep(0.1)

    def close(self):
        if self._connection is not None:
            self._connection.terminate()
            self._connection = None


async def take_payments(confirm, *, idempotent):
    """Record a payment for one order after another, and then call ``confirm`` with the order."""
    database = Database("db")
    try:
        key = "PRIMARY KEY" if idempotent else ""
        await database.transaction(f"CREATE TABLE IF NOT EXISTS payments (order_id uuid {key})")
        while True:
            order = uuid.uuid4()
            await database.transaction(
                "INSERT INTO payments VALUES ($1) ON CONFLICT DO NOTHING", order
            )
            confirm(order)
            await asyncio.sleep(0.01)
    finally:
        database.close()
