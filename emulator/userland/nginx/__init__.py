"""nginx: its default site, and a server that obeys configuration files."""
