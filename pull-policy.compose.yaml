# compose.yaml extends one of these services, because Compose has no conditional value.
services:
  # Without PODWIRE_IMAGE, each start builds the clone's code.  If that is unchanged, the build
  # cache gives the same image, and the containers keep running.
  image:
    pull_policy: build
  # An image that the user names is pulled or built only if the engine lacks it.
  image-named:
    pull_policy: missing
