#!/bin/sh
# Prints the version of the working tree: 0.3.0+5.gHASH is the fifth commit after release 0.3.0, and sorts after it in dpkg and rpm.
# The count is 0 where the history does not reach back to the release.
set -eu
cd "$(dirname "$0")/../.."
read -r number commit <internal/release/releases.txt
if [ -e .git ] && hash=$(git describe --always --abbrev=8 --exclude='*' --dirty=.dirty 2>/dev/null); then
	echo "$number+$(git rev-list --count "$commit..HEAD" 2>/dev/null || echo 0).g$hash"
else
	echo "$number+0.dev"
fi
