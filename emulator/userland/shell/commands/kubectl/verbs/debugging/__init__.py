"""kubectl's troubleshooting and debugging commands."""
