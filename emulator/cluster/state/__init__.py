"""A cluster's directory: locks, credentials and stored state."""
