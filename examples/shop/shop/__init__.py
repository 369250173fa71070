"""A shop with a catalog in a file, and carts in PostgreSQL."""
