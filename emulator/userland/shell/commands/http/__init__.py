"""curl and wget."""
