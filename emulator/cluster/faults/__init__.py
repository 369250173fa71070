"""Plans, injects and heals faults, for the CLI and the Python API in both run modes."""
