"""IP sets and the ipset command."""
