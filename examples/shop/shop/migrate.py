"""Creates the shop's tables."""

import asyncio

import asyncpg

SCHEMA = """
CREATE TABLE IF NOT EXISTS carts (customer text, product text, PRIMARY KEY (customer, product))
"""


async def main():
    connection = await asyncpg.connect()
    try:
        await connection.execute(SCHEMA)
    finally:
        await connection.close()


if __name__ == "__main__":
    asyncio.run(main())
