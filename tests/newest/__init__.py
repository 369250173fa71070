"""The tests with the newest versions that the dependencies' bounds allow: see ``run``."""
