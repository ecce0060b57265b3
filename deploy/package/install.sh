#!/usr/bin/env bash
# install.sh DESTDIR PREFIX installs the programs, man pages, shell completion, systemd units and
# examples in DESTDIR/PREFIX. PREFIX defaults to /usr/local. The programs are built for GOOS and
# GOARCH, by default for this machine. The units start them from BINDIR, by default PREFIX/bin.
set -euo pipefail
cd "$(dirname "$0")/../.."
prefix=${2:-/usr/local}
[[ $prefix == /* || ${BINDIR:-} ]] || { echo "PREFIX must be an absolute path, but is $prefix" >&2; exit 1; }
root=$1$prefix
umask 022 # the daemons' user must be able to read the files, regardless of the installer's umask
mkdir -p "$root"/{bin,lib/systemd/system,share/{man/man1,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d,doc/nsqraft/examples}}

# Omit paths and VCS state, so that the build is reproducible.
CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags='-s -w' -o "$root/bin/" ./cmd/...

programs=$(mktemp -d) # native builds, which generate the man pages, completion and examples
trap 'rm -rf "$programs"' EXIT
GOOS='' GOARCH='' CGO_ENABLED=0 go build -trimpath -buildvcs=false -o "$programs/" ./cmd/...
nsqctl() { "$programs/nsqctl" "$@"; }
nsqctl man "$root/share/man/man1" 2>/dev/null

# manual PROGRAM SUMMARY [.nf] converts the help text on standard input to a man page.
# With .nf, line breaks are preserved.
manual() {
    {
        printf '.TH %s 1 "" "%s" NSQ\n.SH NAME\n%s \\- %s\n.SH DESCRIPTION\n%s\n' "${1^^}" "$("$programs/$1" --version | head -n 1)" "$1" "$2" "${3:-.PP}"
        sed -e 's/\\/\\e/g' -e 's/-/\\-/g' -e "s/^[.']/\\\\\&&/" -e 's/^  \(\\-.*\)/.TP\n\\fB\1\\fR/' -e 's/^    \t//' \
            -e 's/^Example:$/.SH EXAMPLE\n.nf/' -e 's/^Usage of .*:$/.fi\n.SH OPTIONS/'
    } >"$root/share/man/man1/$1.1"
}
while read -r program what; do
    "$programs/$program" --help 2>&1 | manual "$program" "$what"
done <<'END'
nsq_tail print the messages of a topic
to_nsq publish lines from standard input
nsq_stat print topic and channel statistics periodically
nsq_to_file archive messages in files
nsq_to_http send messages to HTTP servers
nsq_to_nsq publish messages to another nsqd
END
for command in '' run check explain list; do "$programs/nsqdrill" $command --help | sed 's/^  -/   -/'; done |
    manual nsqdrill 'inject faults into an NSQ cluster and check its guarantees' .nf
nsqctl completion bash >"$root/share/bash-completion/completions/nsqctl"
nsqctl completion zsh >"$root/share/zsh/site-functions/_nsqctl"
nsqctl completion fish >"$root/share/fish/vendor_completions.d/nsqctl.fish"

bindir=${BINDIR:-$prefix/bin}
bindir=${bindir// /\\x20} # systemd's escape for a space in a path
for daemon in nsqlookupd nsqd nsqadmin; do
    unit=$(<"deploy/systemd/$daemon.service")
    printf '%s\n' "${unit//\/usr\/local\/bin\//"$bindir/"}" >"$root/lib/systemd/system/$daemon.service"
    install -m 644 "deploy/systemd/$daemon.default" "$root/share/doc/nsqraft/examples/"
    nsqctl config example $daemon >"$root/share/doc/nsqraft/examples/$daemon.cfg"
done
install -m 644 deploy/watching/* "$root/share/doc/nsqraft/examples/"
install -m 644 README.md CHANGELOG.md LICENSE "$root/share/doc/nsqraft/"
