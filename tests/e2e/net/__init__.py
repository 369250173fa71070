"""End-to-end tests of the network stack, Services and DNS."""
