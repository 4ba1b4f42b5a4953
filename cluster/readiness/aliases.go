// Package readiness keeps the import path that these types had in the declarations of package console in release 0.2.0.
// New code uses cluster/judge/readiness.
package readiness

import "github.com/pollux-ha/pollux/cluster/judge/readiness"

type (
	Cluster = readiness.Cluster
	Guest   = readiness.Guest
	Host    = readiness.Host
	Loss    = readiness.Loss
)
