"""A learner's shell on a cluster in virtual time, for the browser and ``podwire learn verify``.

``login`` runs shells on a ``terminal``, and ``commands`` is their ``podwire``, which runs the CLI's
subcommands.  ``typist`` enters the commands of a walk-through.
"""
