"""Gateway API, for the built-in Gateway and for any other controller's; pure.

``kinds`` names the resources, and ``definitions`` has their schemas.  ``references`` resolves
backends and certificates, ``attachment`` attaches routes to listeners, ``matching`` selects the
rule for a request, and ``filters`` applies it.  ``support`` finds what the built-in one rejects.
"""
