package eligibility

import (
	"fmt"

	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// QuarantineText explains why a host is quarantined, and what to do.
func QuarantineText(o raftstate.Quarantine) string {
	text, remedy := QuarantineParts(o)
	return text + "; " + remedy
}

// QuarantineParts returns the two parts of QuarantineText: the reason and the remedy.
func QuarantineParts(o raftstate.Quarantine) (text, remedy string) {
	if o.Kind == raftstate.QuarantineFencing {
		return fmt.Sprintf("%s is quarantined while %s fences it (%s)", o.Host, o.By, o.Reason), fmt.Sprintf("if that host is gone, `pollux member reset %s` ends the quarantine", textfmt.Shell(o.Host))
	}
	return fmt.Sprintf("%s is quarantined: %s", o.Host, o.Reason), fmt.Sprintf("repair it, then: `pollux member reset %s`", textfmt.Shell(o.Host))
}
