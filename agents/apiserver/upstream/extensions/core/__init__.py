"""The objects that register the extensions with the real API server; pure."""
