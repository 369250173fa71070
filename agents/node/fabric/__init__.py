"""The NICs of a machine in a routed cluster; other clusters do not import this package.

``interfaces`` configures them at boot, and ``switchboard`` connects them to their neighbors.
``carrier`` signals the state of a link's other end; ``impairments`` applies faults to the links.

The NICs share one link transport, because a datagram's sender identifies the link.
``core/hops.py`` decides which faults a packet suffers on each hop.
"""
