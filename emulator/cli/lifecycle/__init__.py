"""Subcommands that start, inspect, resize and stop a cluster."""
