"""The name under which every release starts the child process that applies a patch."""

import sys

from modules.clients.images.patch_child import main

if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
