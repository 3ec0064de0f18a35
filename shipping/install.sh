#!/bin/sh
# Installs Beehive on this host, or upgrades it to this version. It is safe to run again.
set -eu
called_in=$PWD
cd "$(dirname "$0")"

usage() {
    cat <<'TEXT'
sudo ./install.sh [--cloud URL --token-file FILE [--node NAME] [--hub HOST:PORT]] [--allow TARGET=REPOSITORY]...
                  [--no-start] [--root DIR]

  --cloud URL        join this cloud: https://cloud.example:10002
  --hub HOST:PORT    the address that the agent connects to; default: the same host, port 10000
  --token-file FILE  file with the join token; or set BEEHIVE_JOIN_TOKEN
  --token TOKEN      the token itself; other processes can read it, so prefer --token-file
  --node NAME        name of this host's Node object; default: the host's name
  --allow TARGET=REPOSITORY
                     let jobs install this target from this image repository: kubelet=registry.example/kubelet
  --no-start         install, but start nothing
  --root DIR         install below DIR, for images; implies --no-start
TEXT
}
log() { echo "beehive: $*"; }
die() { echo "beehive: $*" >&2; exit 1; }
bad() { echo "beehive: $*" >&2; usage >&2; exit 2; }
put() { # MODE FILE PLACE: install a file atomically and durably
    install -m "$1" "$2" "$3.new"
    sync "$3.new" 2>/dev/null || sync
    mv -T "$3.new" "$3"
}
runs() { # TREE: whether a process runs from this directory, from which it may still load files
    for one in /proc/[0-9]*/exe; do [ ! "$one" -ef "$1/beehive" ] || return 0; done
    return 1
}
sync_all() { # make the installation durable before reporting success
    sync -f "$lib" "$bin" "$units" "$root/etc/beehive" "$root/var/lib/beehive" 2>/dev/null || sync
}

cloud='' hub='' token_file='' node='' allow='' root='' start=1
while [ $# -gt 0 ]; do
    case $1 in
        --no-start) start=0; shift; continue ;;
        -h | --help) usage; exit 0 ;;
        --allow | --cloud | --hub | --token | --token-file | --node | --root) [ $# -ge 2 ] || bad "$1 needs a value." ;;
        *) bad "$1 is not an option." ;;
    esac
    case $1 in
        --allow) case $2 in
                *[!A-Za-z0-9._:/*=-]* | =* | *=) bad "$2 is not TARGET=REPOSITORY, such as kubelet=registry.example/kubelet." ;;
                *=*) allow="$allow --allow=$2" ;;
                *) bad "$2 is not TARGET=REPOSITORY, such as kubelet=registry.example/kubelet." ;;
            esac ;;
        --cloud) cloud=$2 ;;
        --hub) hub=$2 ;;
        --token) BEEHIVE_JOIN_TOKEN=$2; export BEEHIVE_JOIN_TOKEN
            echo "beehive: --token is visible in the process list; prefer --token-file." >&2 ;;
        --token-file) token_file=$2 ;;
        --node) node=$2 ;;
        --root) root=${2%/}; start=0 ;;
    esac
    shift 2
done
case $token_file in '' | /*) ;; *) token_file=$called_in/$token_file ;; esac
[ -z "$token_file" ] || { [ -f "$token_file" ] && [ -r "$token_file" ]; } || bad "$token_file cannot be read."
[ -z "$cloud" ] || [ -n "$token_file" ] || [ -n "${BEEHIVE_JOIN_TOKEN:-}" ] || bad "--cloud needs --token-file FILE."
[ -z "$cloud" ] || [ -z "$root" ] || bad "--cloud cannot be combined with --root, because each host must join with its own identity."
[ -n "$cloud" ] || [ -z "$hub$token_file$node" ] || bad "--hub, --token-file and --node require --cloud URL."
host='\[[0-9a-fA-F:]*\]\|[A-Za-z0-9.-][A-Za-z0-9.-]*'
if [ -n "$cloud" ]; then
    name=$(printf '%s\n' "$cloud" | sed -n "s#^https://\\($host\\)\\(:[0-9]\\{1,5\\}\\)\\{0,1\\}/*\$#\\1#p")
    [ -n "$name" ] || bad "$cloud is not a URL such as https://cloud.example:10002."
    hub=${hub:-$name:10000}
    printf '%s\n' "$hub" | grep -q "^\\($host\\):[0-9]\\{1,5\\}\$" || bad "$hub is not an address such as cloud.example:10000."
fi

version=$(cat VERSION) arch=$(cat ARCH) floor=$(cat GLIBC)
[ "$(id -u)" = 0 ] || die "run this as root: sudo ./install.sh"
[ "$(uname -m)" = "$arch" ] || die "this is Beehive for $arch, and this host is $(uname -m). Get the other tarball."
if [ -z "$root" ]; then
    libc=$( (getconf GNU_LIBC_VERSION || ldd --version) 2>/dev/null | sed -n '1s/.* \([0-9][0-9.]*\)$/\1/p')
    [ -n "$libc" ] || die "the version of the GNU C library cannot be determined; Beehive needs glibc $floor or newer."
    oldest=$(printf '%s\n%s\n' "$libc" "$floor" | sort -t. -k1,1n -k2,2n | head -n1)
    [ "$oldest" = "$floor" ] || die "this host has glibc $libc; this build needs $floor or newer. Build it on an older Linux."
fi
live=0
[ "$start" = 0 ] || [ ! -d /run/systemd/system ] || live=1
if [ "$live" = 1 ]; then
    busy=$(systemctl list-units --plain --no-legend --state=active,activating 'beehive-tool@*' | cut -d' ' -f1)
    if [ -n "$busy" ]; then
        echo "beehive: $busy is upgrading this host. Wait for it, then run this again. Nothing was changed." >&2
        exit 3
    fi
fi
sha256sum --quiet -c SHA256SUMS || die "this tarball is damaged; fetch it again. Nothing was changed."

lib=$root/usr/local/lib/beehive bin=$root/usr/local/bin units=$root/etc/systemd/system
was=$(readlink "$lib/current" 2>/dev/null || true)
for name in beehive kubectl-beehive kubectl-nuj kubectl_complete-beehive kubectl_complete-nuj; do
    if { [ -e "$bin/$name" ] || [ -L "$bin/$name" ]; } && [ "$(readlink "$bin/$name")" != /usr/local/lib/beehive/current/beehive ]; then
        die "$bin/$name was not installed by Beehive. Move it away, then run this again. Nothing was changed."
    fi
done

# ---- Copy the program next to the old one, then switch by rename --------------------------------------------------
install -d -m 755 "$lib" "$bin" "$units"
rm -rf "$lib/.new"
cp -R beehive "$lib/.new"
chown -R 0:0 "$lib/.new"
chmod -R go-w,a+rX "$lib/.new"
sync -f "$lib" 2>/dev/null || sync
changed=1
if [ "$was" = "$version" ] && diff -rq "$lib/.new" "$lib/$version" >/dev/null 2>&1; then
    rm -rf "$lib/.new"
    changed=0
else
    rm -rf "$lib/.old"
    [ ! -e "$lib/$version" ] || mv "$lib/$version" "$lib/.old"
    mv "$lib/.new" "$lib/$version"
    ln -sfn "$version" "$lib/.current"
    mv -T "$lib/.current" "$lib/current"
    rm -rf "$lib/.old"
fi
if [ "$(readlink "$lib/tool" 2>/dev/null)" != "$version" ]; then # a manually installed version is trusted to run keadm
    ln -sfn "$version" "$lib/.tool"
    mv -T "$lib/.tool" "$lib/tool"
fi
for old in "$lib"/*/; do # keep the previous version, also when this one is reinstalled
    old=${old%/}
    [ "$was" != "$version" ] && [ ! -L "$old" ] || continue
    case ${old##*/} in "$version" | "$was") ;; *) runs "$old" || rm -rf "$old" ;; esac
done
cmp -s uninstall.sh "$lib/uninstall.sh" || put 755 uninstall.sh "$lib/uninstall.sh"
for name in beehive kubectl-beehive kubectl-nuj kubectl_complete-beehive kubectl_complete-nuj; do
    [ -L "$bin/$name" ] || ln -s /usr/local/lib/beehive/current/beehive "$bin/$name"
done

# ---- Settings; existing ones are never replaced -------------------------------------------------------------------
install -d -m 700 "$root/etc/beehive" "$root/var/lib/beehive"
settings=$root/etc/beehive/edge.yaml
umask 077
[ -e "$settings" ] || put 600 edge.yaml "$settings"
umask 022
for unit in units/*; do
    if ! cmp -s "$unit" "$units/$(basename "$unit")"; then
        put 644 "$unit" "$units/$(basename "$unit")"
        changed=1
    fi
done
if [ "$changed" = 1 ]; then log "version $version is installed${was:+ (previously $was)}"; else log "version $version is already installed"; fi

# ---- Targets: the presets whose units are in use, and Beehive itself ----------------------------------------------
enabled() { cat "$root/etc/beehive/targets.yaml" 2>/dev/null || true; }
before=$(enabled)
log "jobs can upgrade these targets:"
set -f # $allow is split into words, and its patterns must not match files
# shellcheck disable=SC2086
if ! "$lib/current/beehive" keadm targets --detect --quiet --settings "$settings" ${root:+--root "$root"} $allow; then
    [ -n "$root" ] && [ -z "$allow" ] || # the machine that builds an image may be unable to run the program
        die "the program is installed, but its targets are not enabled. Correct the error above, then run this again."
    log "none is enabled yet. On the host, run: beehive keadm targets --detect"
fi
set +f
[ "$(enabled)" = "$before" ] || changed=1

# ---- joining and starting ----------------------------------------------------------------------------------------
joined=0
if [ -z "$root" ]; then
    uplink=$("$bin/beehive" config show /etc/beehive/edge.yaml | sed -n '/^edgehub:/,/^[^ ]/p')
    identity=$(printf '%s\n' "$uplink" | sed -n 's/^  identity: *//p')
    [ ! -e "$identity/node.pem" ] || joined=1 # a failed join leaves only its key, which the next one reuses
fi
if [ -n "$cloud" ] && [ "$joined" = 1 ]; then
    log "this host has already joined; its identity is in $identity. To join again, move that directory away"
elif [ -n "$cloud" ]; then
    "$bin/beehive" edge join --cloud "$cloud" --config /etc/beehive/edge.yaml ${token_file:+--token-file "$token_file"} \
        ${node:+--node "$node"} || die "the program is installed, but this host has not joined. Run this again."
    joined=1
fi
if [ -n "$hub" ] && grep -q '"cloud\.example:10000"' "$settings"; then # replace the placeholder address
    umask 077
    sed "s,\"cloud\.example:10000\",\"$hub\"," "$settings" >"$settings.edited"
    put 600 "$settings.edited" "$settings"
    rm -f "$settings.edited"
    umask 022
    changed=1
elif [ -n "$hub" ] && ! printf '%s\n' "$uplink" | tr -d "'" | grep -qxF "  - $hub"; then
    log "$settings lists servers other than $hub and was not changed. To make the agent connect there," \
        "set servers: [\"$hub\"] and run: systemctl restart beehive-edge"
fi
if [ "$live" = 0 ]; then
    sync_all
    log "nothing was started. Start it with: systemctl enable beehive-recover beehive-edge &&" \
        "systemctl restart beehive-recover beehive-edge"
    exit 0
fi
systemctl daemon-reload
systemctl enable --quiet beehive-recover.service beehive-edge.service
sync_all
agent=$(systemctl show --property MainPID --value beehive-edge.service)
if [ "$changed" = 1 ] || ! [ "/proc/$agent/exe" -ef "$lib/current/beehive" ]; then # or an older version is running
    systemctl restart beehive-edge.service
fi
log "the agent is running: systemctl status beehive-edge"
if [ "$joined" = 0 ]; then log "this host has not joined a cloud yet: ./install.sh --cloud URL --token-file FILE"; fi
