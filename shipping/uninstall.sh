#!/bin/sh
# Removes Beehive from this host. Settings, identity and backups stay: /etc/beehive and /var/lib/beehive.
set -eu
log() { echo "beehive: $*"; }
die() { echo "beehive: $*" >&2; exit "${2:-1}"; }

root='' purge=0
while [ $# -gt 0 ]; do
    case $1 in
        --root) [ $# -ge 2 ] || die "--root needs a value." 2; root=${2%/}; shift 2 ;;
        --purge) purge=1; shift ;;
        *) die "$1 is not an option. Usage: uninstall.sh [--purge] [--root DIR]; --purge also removes the settings and the identity." 2 ;;
    esac
done
[ "$(id -u)" = 0 ] || die "run this as root."

live=0
[ -n "$root" ] || [ ! -d /run/systemd/system ] || live=1
if [ "$live" = 1 ]; then
    busy=$(systemctl list-units --plain --no-legend --state=active,activating 'beehive-tool@*' | cut -d' ' -f1)
    [ -z "$busy" ] || die "$busy is upgrading this host. Wait for it, then run this again." 3
    for unit in beehive-edge.service beehive-recover.service beehive-recover-again.service; do systemctl disable --now --quiet "$unit" 2>/dev/null || true; done
fi
for unit in beehive-edge.service beehive-recover.service beehive-recover-again.service beehive-tool@.service; do
    rm -f "$root/etc/systemd/system/$unit"
done
rm -f "$root"/etc/systemd/system/beehive-recover.service.d/before-*.conf
rmdir "$root/etc/systemd/system/beehive-recover.service.d" 2>/dev/null || true
[ "$live" = 0 ] || systemctl daemon-reload
for name in beehive kubectl-beehive kubectl-nuj kubectl_complete-beehive kubectl_complete-nuj; do
    link=$root/usr/local/bin/$name
    [ "$(readlink "$link" 2>/dev/null)" != /usr/local/lib/beehive/current/beehive ] || rm -f "$link"
done
rm -rf "$root/usr/local/lib/beehive"
if [ "$purge" = 1 ]; then rm -rf "$root/etc/beehive"; fi
sync -f "$root/usr/local" "$root/etc" 2>/dev/null || sync
log "removed. Kept: $root/var/lib/beehive, with the backups$([ "$purge" = 1 ] || echo "; $root/etc/beehive, with the settings")"
