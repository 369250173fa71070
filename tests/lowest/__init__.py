"""The plugin's tests with the lowest supported versions of all dependencies: see ``run``."""
