"""The component that carries traffic for the addresses of other machines.

Each machine makes the whole cluster look local.  For every node and server that runs elsewhere, the
interconnect listens at that component's usual loopback address and control socket, and forwards the
traffic.  It does the same for their NodePorts, up to 4,096 sockets in all.
"""
