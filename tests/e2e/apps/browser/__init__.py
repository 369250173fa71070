"""End-to-end tests of the exported lessons."""
