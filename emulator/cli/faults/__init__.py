"""Subcommands that inject and remove faults."""
