"""The customers' carts."""

from shop import database


async def add(pool, customer, product):
    statement = "INSERT INTO carts VALUES ($1, $2) ON CONFLICT DO NOTHING"
    await database.query(pool, statement, customer, product)


async def products(pool, customer):
    rows = await database.query(pool, "SELECT product FROM carts WHERE customer = $1", customer)
    return sorted(row["product"] for row in rows)
