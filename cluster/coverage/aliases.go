// Package coverage keeps the import path that these types had in the declarations of package console in release 0.2.0.
// New code uses cluster/judge/coverage.
package coverage

import "github.com/pollux-ha/pollux/cluster/judge/coverage"

type (
	Cause     = coverage.Cause
	Coverage  = coverage.Coverage
	Mark      = coverage.Mark
	Objective = coverage.Objective
	Span      = coverage.Span
	Story     = coverage.Story
	Timeline  = coverage.Timeline
)
