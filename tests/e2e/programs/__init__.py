"""End-to-end tests of images and the programs in pods."""
