"""End-to-end tests of the documentation, tutorials and examples."""
