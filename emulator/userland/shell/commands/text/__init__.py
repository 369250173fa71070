"""Text processing commands."""
