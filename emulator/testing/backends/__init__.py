"""The two run modes of ``podwire.Cluster``: processes and virtual time."""
