"""The registry: creates, updates and deletes objects, including what is specific to a kind."""
