"""Applications on top of the emulator.  Only the command line and the public names import them.

- ``reach`` lists the connections that a user's manifests allow.
- ``compare`` measures failure scenarios and topologies on several pod networks.
- ``learn`` has the lessons, and exports them as a site.
- ``browser`` runs a cluster and the command line in a browser tab.
"""
