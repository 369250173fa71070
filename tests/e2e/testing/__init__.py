"""End-to-end tests of the Python test API and the test suite."""
