"""Building blocks of images: their description, the program interface, the registry."""
