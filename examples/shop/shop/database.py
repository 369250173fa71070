"""The connections to PostgreSQL, which the variables PGHOST, PGUSER and PGPASSWORD describe."""

import asyncpg

POOL_SIZE = 4
CONNECT_TIMEOUT_S = 5
QUERY_TIMEOUT_S = 1
CONNECTION_ERRORS = (OSError, asyncpg.PostgresConnectionError)


def create_pool():
    """Return a pool that connects on demand, so the shop also starts during an outage."""
    return asyncpg.create_pool(min_size=0, max_size=POOL_SIZE, timeout=CONNECT_TIMEOUT_S)


async def query(pool, statement, *arguments):
    """Return the rows of an idempotent statement.

    After a failover, every pooled connection may be dead, and only a timeout reveals that.
    """
    retries_left = POOL_SIZE
    while True:
        async with pool.acquire() as connection:
            try:
                return await connection.fetch(statement, *arguments, timeout=QUERY_TIMEOUT_S)
            except CONNECTION_ERRORS:
                connection.terminate()
                if not retries_left:
                    raise
                retries_left -= 1
