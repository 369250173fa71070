"""Commands for information on the system, and those that run other commands."""
