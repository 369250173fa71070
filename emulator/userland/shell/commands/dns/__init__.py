"""Commands that query name servers."""
