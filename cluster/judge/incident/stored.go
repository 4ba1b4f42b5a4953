package incident

import (
	"regexp"
	"strings"

	"github.com/pollux-ha/pollux/cluster/pact"
)

// Commands and events stored before level 6 have a reason but no cause. This file recognizes the wording of those releases.

// evacuationPrefix begins the reason of an evacuation.
const evacuationPrefix = "evacuation: "

var storedCauses = []struct {
	cause pact.Cause
	text  *regexp.Regexp
}{
	{pact.CauseNetwork, regexp.MustCompile(`^the network `)},
	{pact.CauseStall, regexp.MustCompile(`^the host stalls `)},
	{pact.CauseMemory, regexp.MustCompile(`memory (error|module)`)},
	{pact.CauseDisk, regexp.MustCompile(`\bdisks?\b|free space`)},
}

// CauseOfText returns the failing part that a reason without a code names.
func CauseOfText(reason string) pact.Cause {
	for _, c := range storedCauses {
		if c.text.MatchString(reason) {
			return c.cause
		}
	}
	return pact.CauseHost
}

// classify returns a command's Cause and Evacuation, from its reason if it has no code.
func classify(c *pact.Command) (cause pact.Cause, evacuation bool) {
	switch {
	case c.Cause != "":
		return c.Cause, c.Evacuation
	case strings.HasPrefix(c.Reason, "the stream ended"):
		return pact.CauseStreamEnded, false
	}
	return "", strings.HasPrefix(c.Reason, evacuationPrefix)
}
