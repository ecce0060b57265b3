#!/bin/sh
# install.sh DESTDIR PREFIX installs the programs, the manual, man pages, shell completion, systemd
# units and examples in DESTDIR/PREFIX. PREFIX defaults to /usr/local. The programs are built for
# GOOS and GOARCH, by default for this machine. The units start them from BINDIR, by default
# PREFIX/bin. Without go in PATH, as under sudo, it installs the programs from "make build".
#
# macOS has bash 3.2 and BSD tools, so this script uses only POSIX syntax.
set -eu
cd "$(dirname "$0")/../.."
fail() { echo "install: $*" >&2; exit 1; }
prefix=${2:-/usr/local}
case ${BINDIR:+/}$prefix in
/*) ;;
*) fail "PREFIX must be an absolute path, but is $prefix" ;;
esac
root=$1$prefix doc=$1$prefix/share/doc/nsqraft
umask 022 # the daemons' user must be able to read the files, regardless of the installer's umask
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# cmd/internal holds shared packages and no program.
names=$(for source in cmd/*/main.go; do basename "$(dirname "$source")"; done)

# The native programs generate the man pages, completion and examples.
if command -v go >/dev/null; then
    # Omit paths and VCS state, so that the build is reproducible.
    build() { CGO_ENABLED=0 go build -trimpath -buildvcs=false -ldflags='-s -w' -o "$1/" ./cmd/...; }
    programs=$work/target native=$work/target
    build "$programs"
    if [ "$(go env GOOS GOARCH)" != "$(go env GOHOSTOS GOHOSTARCH)" ]; then
        native=$work/native
        (export GOOS='' GOARCH='' && build "$native")
    fi
else
    programs=bin native=bin
    for name in $names; do
        [ -x "bin/$name" ] || fail "go is not in PATH and bin/$name does not exist; run 'make build' first"
    done
    echo "go is not in PATH; installing the programs that 'make build' wrote to bin/" >&2
fi

for directory in bin lib/systemd/system share/man/man1 share/bash-completion/completions \
    share/zsh/site-functions share/fish/vendor_completions.d share/doc/nsqraft/examples share/nsqraft/production \
    share/nsqraft/default; do
    mkdir -p "$root/$directory"
done
for name in $names; do
    install -m 755 "$programs/$name" "$root/bin/"
done

nsqctl() { "$native/nsqctl" "$@"; }
nsqctl man "$root/share/man/man1" 2>/dev/null

# manual PROGRAM SUMMARY [.nf] converts the help text on standard input to a man page.
# With .nf, line breaks are preserved. A pipeline would hide the failure of a program, because sh
# has no pipefail, so the programs write to files.
manual() {
    "$native/$1" --version >"$work/version"
    {
        printf '.TH %s 1 "" "%s" NSQ\n.SH NAME\n%s \\- %s\n.SH DESCRIPTION\n%s\n' \
            "$(echo "$1" | tr '[:lower:]' '[:upper:]')" "$(head -n 1 "$work/version")" "$1" "$2" "${3:-.PP}"
        sed -e 's/\\/\\e/g' -e 's/-/\\-/g' -e "s/^[.']/\\\\\&&/" | awk '
            /^  \\-/         { print ".TP\n\\fB" substr($0, 3) "\\fR"; next }
            /^Example:$/     { print ".SH EXAMPLE\n.nf"; next }
            /^Usage of .*:$/ { print ".fi\n.SH OPTIONS"; next }
                             { sub(/^    \t/, ""); print }'
    } >"$root/share/man/man1/$1.1"
}
while read -r program summary; do
    "$native/$program" --help >"$work/help" 2>&1
    manual "$program" "$summary" <"$work/help"
done <<'END'
nsq_tail print the messages of a topic
to_nsq publish lines from standard input
nsq_stat print topic and channel statistics periodically
nsq_to_file archive messages in files
nsq_to_http send messages to HTTP servers
nsq_to_nsq publish messages to another nsqd
END
for command in '' run check explain list; do "$native/nsqdrill" $command --help; done >"$work/help"
sed 's/^  -/   -/' "$work/help" | manual nsqdrill 'inject faults into an NSQ cluster and check its guarantees' .nf
nsqctl completion bash >"$root/share/bash-completion/completions/nsqctl"
nsqctl completion zsh >"$root/share/zsh/site-functions/_nsqctl"
nsqctl completion fish >"$root/share/fish/vendor_completions.d/nsqctl.fish"

# \x20 is systemd's escape for a space in a path. The second expression escapes the result for sed.
bindir=$(printf '%s\n' "${BINDIR:-$prefix/bin}" | sed -e 's/ /\\x20/g' -e 's/[\\&|]/\\&/g')
for daemon in nsqlookupd nsqd nsqadmin; do
    sed "s|/usr/local/bin/|$bindir/|" "deploy/systemd/$daemon.service" >"$root/lib/systemd/system/$daemon.service"
    install -m 644 "deploy/systemd/$daemon.default" "$doc/examples/"
    install -m 644 "deploy/systemd/$daemon.default" "$root/share/nsqraft/default/$daemon" # for postinstall.sh
    nsqctl config example $daemon >"$doc/examples/$daemon.cfg"
done
install -m 644 deploy/watching/* deploy/haproxy/* "$doc/examples/"

# The production setup is outside share/doc, which minimal systems exclude from packages.
install -m 644 deploy/production/* deploy/haproxy/haproxy-tls.cfg deploy/watching/alerts.yaml "$root/share/nsqraft/production/"
install -m 755 deploy/production/*.sh "$root/share/nsqraft/production/"
(cd deploy && find ansible -type f ! -name '*.pyc') >"$work/playbook"
while read -r file; do
    mkdir -p "$root/share/nsqraft/$(dirname "$file")"
    install -m 644 "deploy/$file" "$root/share/nsqraft/$file"
done <"$work/playbook"
install -m 755 deploy/ansible/drill.sh "$root/share/nsqraft/ansible/"

# The manual and the files that it links to keep their relative paths, so that the links work.
sources=$(awk -v RS='(' -F ')' '$1 ~ /^\.\.\/\.\.\/.*\.go$/ { print substr($1, 7) }' docs/*/*.md)
for file in README.md CHANGELOG.md CONTRIBUTING.md SECURITY.md LICENSE THIRD_PARTY_NOTICES \
    docs/README.md docs/*/* */DESIGN.md $sources deploy/watching/* deploy/haproxy/* deploy/production/* deploy/ansible/inventory.yml deploy/ansible/drill.sh deploy/helm/values.yaml; do
    mkdir -p "$doc/$(dirname "$file")"
    install -m 644 "$file" "$doc/$file"
done
