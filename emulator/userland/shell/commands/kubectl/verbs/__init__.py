"""kubectl's subcommands; ``table.py`` lists them."""
