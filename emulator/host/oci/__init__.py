"""Images of real containers: their formats, and the store of those that were loaded."""
