#!/usr/bin/env bash
# check-scripts.sh checks every Python and shell script of the repository.
# It requires git, flake8, mypy, shellcheck and python3-cryptography.
set -euo pipefail
cd "$(dirname "$0")/.."

# These scripts are older than the check, and get only a syntax check. Do not extend the list.
older=(deploy/docker/{busybox,go-image,test-alpine,test}.sh deploy/{lib,test}.sh deploy/package/{test-files,test}.sh docs/drill-figures.sh)

# files PATHSPEC... prints the matching files, including those that are not committed yet.
files() { git ls-files --cached --others --exclude-standard -- "$@"; }

mapfile -t python < <(files '*.py')
flake8 "${python[@]}"

# Debian's mypy recommends python3-typeshed, whose outdated stubs would override the types of cryptography itself.
library=$(/usr/bin/python3 -c 'import cryptography; print(cryptography.__path__[0])')
mkdir -p bin/mypy-path
ln -sfn "$library" bin/mypy-path/cryptography

# Tests need no type annotations. Ansible and the client libraries have no type information.
mapfile -t source < <(files '*.py' ':!*/test_*.py' ':!*/testdata/*' ':!deploy/internal/plannertest')
mypy --config-file=.ci/mypy.ini --strict --ignore-missing-imports --cache-dir=bin/mypy "${source[@]}"

for script in "${older[@]}"; do
    bash -n "$script"
done
mapfile -t shell < <(files '*.sh' .ci/run "${older[@]/#/:!}")
shellcheck --external-sources "${shell[@]}"
