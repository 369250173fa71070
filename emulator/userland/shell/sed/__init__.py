"""The language sed."""
