#!/bin/sh
# Removes Beehive from this host. It passes its arguments to `beehive edge uninstall`; --help lists them.
set -eu
here=$(cd "$(dirname "$0")" && pwd)

# The program is beside this script, in the tarball and on a host. A job may have installed a version without the command.
for program in "$here"/*/beehive /usr/local/lib/beehive/*/beehive; do
    if "$program" edge uninstall --help >/dev/null 2>&1; then exec "$program" edge uninstall "$@"; fi
done
echo "beehive: no program here can run 'edge uninstall'. Run that command of the file beehive-edge-VERSION-linux-ARCH." >&2
exit 1
