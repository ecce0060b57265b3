# Functions that the test scripts in this directory share. Source this file from bash.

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

# static_busybox prints the path of the BusyBox binary for the upstream-compatible image.
static_busybox() {
    command -v busybox || die "busybox is missing; install Debian's package busybox-static"
}
