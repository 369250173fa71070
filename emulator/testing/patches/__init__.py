"""The patches of the interpreter and of libraries."""
