"""The NICs of a machine in a routed cluster; other clusters do not import this package."""
