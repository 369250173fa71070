"""End-to-end tests of whole clusters."""
