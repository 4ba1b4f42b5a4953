package incident

import (
	"regexp"
	"strings"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Commands and events stored before level 6 have a reason but no cause. This file recognizes the wording of those releases.

// evacuationPrefix begins the reason of an evacuation.
const evacuationPrefix = "evacuation: "

var storedCauses = []struct {
	cause raftstate.Cause
	text  *regexp.Regexp
}{
	{raftstate.CauseNetwork, regexp.MustCompile(`^the network `)},
	{raftstate.CauseStall, regexp.MustCompile(`^the host stalls `)},
	{raftstate.CauseMemory, regexp.MustCompile(`memory (error|module)`)},
	{raftstate.CauseDisk, regexp.MustCompile(`\bdisks?\b|free space`)},
}

// CauseOfText returns the failing component that a reason without a code names.
func CauseOfText(reason string) raftstate.Cause {
	for _, c := range storedCauses {
		if c.text.MatchString(reason) {
			return c.cause
		}
	}
	return raftstate.CauseHost
}

// classify returns a command's Cause and Evacuation, from its reason if it has no code.
func classify(c *raftstate.Command) (cause raftstate.Cause, evacuation bool) {
	switch {
	case c.Cause != "":
		return c.Cause, c.Evacuation
	case strings.HasPrefix(c.Reason, "the stream ended"):
		return raftstate.CauseStreamEnded, false
	}
	return "", strings.HasPrefix(c.Reason, evacuationPrefix)
}
