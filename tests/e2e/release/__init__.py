"""Publishing a release, and installing it."""
