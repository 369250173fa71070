"""The logic of the pytest plugin; ``podwire.pytest_plugin`` imports it when a test needs it."""
