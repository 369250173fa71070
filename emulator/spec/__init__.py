"""The parts of the cluster file that agents read; ``podwire/cluster/spec`` has all the others.

- ``fields`` reads and checks a mapping of the file, such as a pod network's settings.
- ``node_ranges`` has the ranges from which the control plane allocates the Nodes' subnets.
- ``rack`` is a rack, to which a pod network adapts its settings.
"""
