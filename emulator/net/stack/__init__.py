"""The emulated Linux network stack: devices, IP, netfilter and sockets, without I/O."""
