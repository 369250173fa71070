"""Pure logic for real programs: frames, settings and messages."""
