"""The images that pods can run, one module each; ``table.py`` lists them."""
