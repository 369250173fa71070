"""The commands, one module each, in packages by topic; ``table.py`` lists them."""
