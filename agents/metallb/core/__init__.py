"""The speaker's sessions and routes (pure)."""
