"""The BGP daemon of the routers in a cluster with racks or links."""
