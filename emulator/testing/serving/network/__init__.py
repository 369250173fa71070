"""Sends the connections and name lookups of served code through its pod."""
