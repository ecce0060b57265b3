#!/bin/sh
# Copies a report's summary into docs/reference/drills.md, and its screenshot into docs/pictures. The argument is
# the report directory of nsqdrill run --against=both. Run it on the machine that wrote the report,
# because the summary names the number of cores. Requires Chromium.
#
#	make drill-figures REPORT=artefacts/drill/standard
set -eu
report=$(cd "${1:?usage: drill-figures.sh REPORT_DIRECTORY}" && pwd)
test -d "$report/stock" || { echo "$report is not a report of nsqdrill run --against=both" >&2; exit 1; }
docs=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

browser=$(command -v chromium || command -v chromium-browser || command -v google-chrome)
picture=$docs/pictures/drill-report.png
"$browser" --headless --no-sandbox --disable-gpu --hide-scrollbars --user-data-dir="$work/profile" \
	--window-size=1180,1400 --screenshot="$picture" "file://$report/report.html" 2>/dev/null
test "$(wc -c <"$picture")" -lt 400000 || echo "$picture is larger than 400 KB" >&2

# Replaces the text between the two markers of a page with the file $work/with.
between() {
	awk -v from="<!-- figures of a drill -->" -v to="<!-- end of figures -->" -v with="$work/with" '
		$0 == to { inside = 0 }
		!inside { print }
		$0 == from { inside = 1; while ((getline line < with) > 0) print line }' "$1" >"$work/new"
	cat "$work/new" >"$1"
}

# report.md is read by position, so that its wording can change: the paragraphs between the
# title and the first section are the verdicts, and the last line is the command.
command=$(tail -n 1 "$report/report.md" | sed 's/^ *//')
{
	printf 'Results of `%s` on %s cores:\n' "$command" "$(getconf _NPROCESSORS_ONLN)"
	awk '/^## / { exit } NR > 1 && NF { print "- " $0 }' "$report/report.md" | sed "s/&#39;/'/g; s| (see repeated/report.html)||"
} >"$work/with"
between "$docs/reference/drills.md"
