"""Recovery from link failures, measured in the same way on gossip, Weave and babeld."""
