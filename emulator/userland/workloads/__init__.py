"""The parts of images: their description, the interface of programs, the registry."""
