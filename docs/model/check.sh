#!/bin/sh
# Runs spin on the model of the protocol: it must hold, and each deliberate mistake must be found.
#
#   docs/model/check.sh [deep]
#
# Needs spin and gcc. Works in a folder of its own; takes two to three minutes, deep ten or more.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
for tool in spin gcc; do
	command -v $tool >/dev/null || { echo "model: $tool is missing: apt-get install $tool" >&2; exit 2; }
done
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

# run BOUNDS MISTAKE: prints what the verifier says. A mistake is found sooner than a fast verifier is compiled.
run() {
	[ "$2" = 0 ] && optimize=-O2 || optimize=-O0
	# shellcheck disable=SC2086 # a list of words
	spin $1 -DMISTAKE="$2" -a "$here/pair.pml" >/dev/null
	# shellcheck disable=SC2086 # may be empty
	gcc $optimize -w -DSAFETY $collapse -DMEMLIM=12000 -o pan pan.c
	./pan -E -m500000
}

# Compressed states take less memory and more time.
[ "${1:-}" = deep ] && collapse=-DCOLLAPSE || collapse=
bounds="-DEPOCHS=3 -DTERMS=4 -DDEATHS=1 -DLOSSES=1"
[ "${1:-}" = deep ] && deep="-DEPOCHS=4 -DTERMS=5 -DDEATHS=2 -DLOSSES=1"
lockstep="-DLOCKSTEP=1 -DEPOCHS=3 -DTERMS=3 -DDEATHS=1 -DLOSSES=1"
[ "${1:-}" = deep ] && deepLockstep="-DLOCKSTEP=1 -DEPOCHS=4 -DTERMS=4 -DDEATHS=1 -DLOSSES=2"
mirror="-DMIRROR=1 -DLOCKSTEP=1 -DEPOCHS=2 -DTERMS=3 -DDEATHS=1 -DLOSSES=1"
for within in "${deep:-$bounds}" "${deepLockstep:-$lockstep}" "$mirror"; do
	run "$within" 0 >output
	if ! grep -q 'errors: 0' output || grep -q 'Search not completed\|max search depth too small' output; then
		cat output >&2
		echo "model: the model does not hold with $within, or the search was not completed" >&2
		exit 1
	fi
	echo "model: holds in all $(sed -n 's/ *\([0-9]*\) states, stored.*/\1/p' output) states with $within"
done
for mistake in $(seq 19); do
	[ $mistake -lt 8 ] || bounds=$lockstep
	[ $mistake -lt 12 ] || bounds=$mirror
	run "$bounds" $mistake >output
	if ! grep -q 'assertion violated' output; then
		echo "model: mistake $mistake is not found" >&2
		exit 1
	fi
	echo "model: mistake $mistake is found after $(sed -n 's/ *\([0-9]*\) states, stored.*/\1/p' output) states"
done
