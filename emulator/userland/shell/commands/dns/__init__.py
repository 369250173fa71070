"""Commands that ask name servers."""
