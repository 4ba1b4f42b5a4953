#!/usr/bin/env bash
# Runs the fuzz targets below some directories for so long, as many at a time as there are CPUs: fuzz.sh GO FUZZTIME DIRECTORY...
# `go test -fuzz` links a package's test program anew for each of its targets. Here it is built once, and while the next is
# built, its targets run. What they find is where `go test` puts it: testdata/fuzz in the package, and Go's cache.
#
# Go may spend as many executions as it has left on making one new input smaller. Here that gets 100, and the rest try new ones.
set -euo pipefail
export go=$1 time=$2
programs=$(mktemp -d)
export programs
trap 'rm -rf "$programs"' EXIT
corpora=$("$go" env GOCACHE)/fuzz
export corpora

# fuzz PACKAGE'S FOLDER, ITS IMPORT PATH, TARGET
fuzz() {
	local log="$programs/$3.${1//\//.}"
	if (cd "$1" && "$programs/${1//\//.}" -test.run '^$' -test.fuzz "^$3\$" -test.fuzztime "$time" -test.fuzzcachedir "$corpora/$2" \
		-test.fuzzminimizetime 100x -test.parallel 1 -test.paniconexit0) >"$log" 2>&1; then
		echo "$1 $3: $(grep -o 'execs: .*' "$log" | tail -n 1)"
	else
		echo "$1 $3: FAILED"
		cat "$log"
		return 1
	fi
}
export -f fuzz

grep -rlE '^func Fuzz' --include='*_test.go' "${@:3}" | xargs dirname | sort -u | while read -r folder; do
	"$go" test -c -fuzz . -o "$programs/${folder//\//.}" "$folder" >&2
	path=$("$go" list "$folder")
	sed -nE 's/^func (Fuzz[A-Za-z0-9_]*)\(.*/\1/p' "$folder"/*_test.go | while read -r target; do
		echo "$folder $path $target"
	done
done | xargs -P "$(nproc)" -n 3 bash -c 'fuzz "$@"' fuzz
