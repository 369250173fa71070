"""Commands that encode, hash and dump bytes."""
