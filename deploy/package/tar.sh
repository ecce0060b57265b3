#!/usr/bin/env bash
# tar.sh DIR PATH... writes a reproducible tar archive of the paths in DIR to stdout. All files
# belong to root and have the modification time SOURCE_DATE_EPOCH.
set -euo pipefail
directory=$1
shift
exec tar --create --directory="$directory" --sort=name --format=gnu --mtime="@${SOURCE_DATE_EPOCH:-0}" \
    --owner=0 --group=0 --numeric-owner --mode=go=rX,u+w -- "$@"
