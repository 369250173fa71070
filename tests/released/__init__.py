"""The promises to users: their stored data opens, and what the manual of 0.7.0 shows works.

Stored data, each directory with the commit that wrote it:

- ``etcd-N``, ``cluster-N``, ``images-N`` and ``sessions-N`` are in version N of their formats; a
  later release with the same format adds its commit to the directory's name.
- ``machines-N`` has the homes of two machines of one cluster.
- ``replays-COMMIT`` has the replay files that a release's search wrote for the examples, and
  ``scenario-replays`` has a file of each format for one small test.

``cluster-files/COMMIT``, ``lessons`` and ``reach`` have files as users write them.

``manual-VERSION`` has what the manual of a release shows.  The package ``manual`` compares it with
the working tree, and passes a difference only if the changelog has its upgrade step.

``python -m tests.released.write`` records a release.
"""
