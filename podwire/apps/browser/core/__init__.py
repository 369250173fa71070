"""The decisions of a browser's cluster: its input log, and what its computation costs."""
