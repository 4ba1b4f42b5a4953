// Package survey keeps the import path that these types had in the declarations of package console in release 0.2.0.
// New code uses cluster/hostinfo.
package survey

import "github.com/pollux-ha/pollux/cluster/hostinfo"

type (
	Clock   = hostinfo.Clock
	Link    = hostinfo.Link
	Machine = hostinfo.Machine
	Network = hostinfo.Network
	Survey  = hostinfo.Survey
	Times   = hostinfo.Times
)
