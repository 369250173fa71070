"""A machine that joins a cluster: its admission, its directory, and how it follows the first."""
