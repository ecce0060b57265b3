#!/usr/bin/env bash
# tar.sh DIR PATH... writes a reproducible tar archive of the paths in DIR to stdout. All files
# have the owner OWNER (default: root) and the modification time SOURCE_DATE_EPOCH.
set -euo pipefail
folder=$1
shift
exec tar --create --directory="$folder" --sort=name --format=gnu --mtime="@${SOURCE_DATE_EPOCH:-0}" \
    --owner="${OWNER:-0}" --group="${OWNER:-0}" --numeric-owner --mode=go=rX,u+w -- "$@"
