"""A node's pure logic, without I/O."""
