"""Subcommands that run a single component in the foreground."""
