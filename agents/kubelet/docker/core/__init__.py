"""Docker's container names, tables and JSON documents (pure)."""
