"""Text for users: phrases for counts and lists, tables, and escaped control characters."""
