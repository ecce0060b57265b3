# Functions that the test scripts in this directory share. Source this file from bash.

repository=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)

say() { printf '%s %s\n' "$(date +%H:%M:%S)" "$*"; }
die() { say "FAILED: $*" >&2; exit 1; }

# eventually SECONDS DESCRIPTION COMMAND... repeats the command until it succeeds, and fails the
# test after the timeout.
eventually() {
    local end=$((SECONDS + $1)) description=$2
    shift 2
    until "$@"; do
        ((SECONDS < end)) || die "timed out: $description"
        sleep 0.2
    done
    say "ok: $description"
}

# compat_busybox prints the absolute path of the BusyBox for the upstream-compatible image. It keeps
# the binary in bin/test, and compiles it again only after a change of busybox.sh.
compat_busybox() {
    local file=$repository/bin/test/busybox
    if [[ ! -x $file ]] || ! cmp -s "$repository/deploy/docker/busybox.sh" "$file.doc/busybox.sh"; then
        "$repository/deploy/docker/busybox.sh" "$file" || die "cannot build BusyBox"
    fi
    echo "$file"
}

# find_compose sets the array compose to the command that starts Docker Compose.
find_compose() {
    if timeout 10 docker compose version >/dev/null 2>&1; then
        compose=(docker compose)
    elif command -v docker-compose >/dev/null; then
        compose=(docker-compose)
    else
        die "there is a Docker Engine but neither 'docker compose' nor docker-compose"
    fi
}
