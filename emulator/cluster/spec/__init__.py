"""The cluster file, its validation, and the addresses planned from it."""
