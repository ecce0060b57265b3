#!/bin/sh
# Copies a report's summary into docs/reference/benchmarks.md, and its screenshot into docs/pictures.
# The argument is the report directory of nsqdrill run --against=both. Run it on the machine that
# wrote the report, because the summary names the number of cores. Requires Chromium.
#
#	make drill-figures REPORT=artefacts/drill/standard
set -eu
report=$(cd "${1:?usage: drill-figures.sh REPORT_DIRECTORY}" && pwd)
test -d "$report/stock" || { echo "$report is not a report of nsqdrill run --against=both" >&2; exit 1; }
docs=$(cd "$(dirname "$0")" && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

browser=$(command -v chromium || command -v chromium-browser || command -v google-chrome) ||
	{ echo "cannot take the screenshot of the report: install Chromium" >&2; exit 1; }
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

# The paragraphs between the title and the first section of report.md are nsqraft's verdict, the results
# of nsqraft and of upstream in their common drills, and their comparison. The last line is the command.
awk '/^## / { exit } NR > 1 && NF' "$report/report.md" | sed "s/&#39;/'/g; s| (see repeated/report.html)||" >"$work/verdicts"
sed -n 2p "$work/verdicts" | grep -q '^nsqraft, in the drills' ||
	{ echo "$report is from an unfinished run or an older nsqdrill; for the latter, run: nsqdrill check $report" >&2; exit 1; }
command=$(tail -n 1 "$report/report.md" | sed 's/^ *//')
version=$(sed -n 's/^- Version of nsqdrill: .*+raft\.//p' "$report/report.md")

# row TITLE PATTERN [DEFAULT] prints a table row with the first group of PATTERN in each of the two results.
row() {
	printf '| %s |' "$1"
	for line in 2 3; do
		cell=$(sed -nE "${line}s/.* $2.*/\\1/p" "$work/verdicts")
		test -n "$cell${3:-}" || { echo "paragraph $line of $report/report.md does not match '$2'" >&2; exit 1; }
		printf ' %s |' "${cell:-$3}"
	done
	echo
}

{
	printf '\nResults of `%s` with nsqraft %s on %s cores, in the drills that both can run:\n\n' "$command" "${version:?is missing from report.md}" "$(getconf _NPROCESSORS_ONLN)"
	printf '| | nsqraft | Upstream NSQ |\n|---|---|---|\n'
	row 'Drills' '([0-9]+) drills injected'
	row 'Longest write outage' 'longest write outage was ([^;]*)'
	row 'Time until writes resume after quorum loss' 'writes resumed within ([^;]*)'
	row 'Failed lookups' '([0-9,]+ of [0-9,]+ lookups failed[^;]*)'
	row 'Incomplete lookups' '([0-9,]+ responses? omitted[^;]*)' 'none'
	row 'Lost messages' '([a-z]+ of [0-9,]+ acknowledged messages[^;.]*)'
	echo
	sed -E '1s/(.*) ([0-9]+) drills injected.*/nsqraft ran \2 drills in all. \1/; 2,3d; s/\*\*//g' "$work/verdicts"
	echo
} >"$work/with"
between "$docs/reference/benchmarks.md"
