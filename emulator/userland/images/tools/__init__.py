"""Images of Linux distributions and command-line tools."""
