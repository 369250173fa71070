"""The commands of kubectl; ``table.py`` lists them."""
