"""End-to-end tests of installation and packaging."""
