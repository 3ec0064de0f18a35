#!/bin/sh
# Installs Beehive on this host, or upgrades it to this version. It is safe to run again.
# It checks that the program can run here, and passes its arguments to `beehive edge install`; --help lists them.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
die() { echo "beehive: $*" >&2; exit 1; }

arch=$(cat "$here/ARCH") floor=$(cat "$here/GLIBC")
[ "$(uname -m)" = "$arch" ] || die "this is Beehive for $arch, and this host is $(uname -m). Get the other tarball."
libc=$( (getconf GNU_LIBC_VERSION || ldd --version) 2>/dev/null | sed -n '1s/.* \([0-9][0-9.]*\)$/\1/p')
[ -n "$libc" ] || die "the version of the GNU C library cannot be determined; Beehive needs glibc $floor or newer."
oldest=$(printf '%s\n%s\n' "$libc" "$floor" | sort -t. -k1,1n -k2,2n | head -n1)
[ "$oldest" = "$floor" ] || die "this host has glibc $libc; this build needs $floor or newer."
(cd "$here" && grep '  beehive/' SHA256SUMS | sha256sum --quiet -c -) ||
    die "this tarball is damaged; fetch it again. Nothing was changed."

[ ! -x "$here/beehive/beehive" ] || exec "$here/beehive/beehive" edge install "$@"

# This directory is mounted noexec, so the program runs from a copy.
copy=$(mktemp -d /usr/local/lib/.beehive-XXXXXX 2>/dev/null) || die "run this as root: sudo sh install.sh"
trap 'rm -rf "$copy"' EXIT
trap 'exit 1' HUP INT TERM
cp -R "$here/." "$copy"
"$copy/beehive/beehive" edge install "$@"
