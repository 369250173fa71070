"""What decides: frames, settings and texts.  Pure."""
