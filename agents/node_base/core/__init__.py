"""The pure logic that nodes and pod networks share, without I/O."""
