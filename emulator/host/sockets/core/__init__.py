"""Pure logic of the peer UID check."""
