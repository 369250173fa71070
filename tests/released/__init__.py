"""Compatibility with released versions: their stored data can be read, their interfaces work.

``etcd-N``, ``cluster-N`` and ``images-N`` hold data in version N of their formats, with the commit
that wrote it; a later release with the same format adds its commit to the directory's name.
``machines-N`` holds the homes of two machines of one cluster, and ``protocol-N.json`` the messages
between machines.
``interface-N`` lists what release N of the product offers.
``replays-COMMIT`` holds the replay files that a release's search wrote for the examples.
``sessions-N`` holds sessions that the browser saved, in version N of their format.
``verdicts-COMMIT`` holds a release's verdicts for the inputs in ``verdicts``.
``suites`` runs the releases' own tests.
``python -m tests.released.write`` writes the other folders.
"""
