"""nginx: its default site, and a server driven by configuration files."""
