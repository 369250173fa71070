"""Hand-built inputs for the direct tests of the diagnosis core."""
