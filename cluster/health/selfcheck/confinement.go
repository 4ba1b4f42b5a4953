package selfcheck

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

// maxGapsChars limits how much of a process's own description is quoted.
const maxGapsChars = 500

// confinementNeeds lists the sandbox measures, and what a host needs for each.
var confinementNeeds = []struct{ measure, need string }{
	{ipc.OwnFiles, "allow the daemon to create mount namespaces: run it as root, without RestrictNamespaces= in its unit, and not in a container that forbids them"},
	{ipc.OwnUser, "run the daemon as the host's root user, or map the user IDs from dataplane.first_user up into its user namespace"},
	{ipc.NoCapabilities, "run the daemon as root, with CAP_SETPCAP"},
	{ipc.SystemCalls, "use a kernel with CONFIG_SECCOMP_FILTER, and no container that forbids seccomp(2)"},
	{ipc.Limits, "raise the limits of the daemon's unit to the values in its log"},
}

// sandboxGaps returns the gaps that a process reports. Until level 6 it may report them only as text.
func sandboxGaps(s ipc.Status) (gaps []ipc.SandboxGap) {
	text, partial := strings.CutPrefix(s.Confinement, "partial: ")
	if len(s.SandboxGaps) > 0 || !partial {
		return s.SandboxGaps
	}
	for _, n := range confinementNeeds {
		if strings.Contains(text, n.measure+" (") {
			gaps = append(gaps, ipc.SandboxGap{Measure: n.measure, Cgo: strings.Contains(text, "built with cgo")})
		}
	}
	return gaps
}

// confinementWarning returns a warning, with the remedy, if a guest's process is only partly sandboxed. It returns ""
// if the sandbox is complete or disabled, or if the configuration waives the missing measures.
func confinementWarning(s ipc.Status, waived []string) string {
	gaps := sandboxGaps(s)
	var missing, needs []string
	for _, n := range confinementNeeds {
		if slices.ContainsFunc(gaps, func(g ipc.SandboxGap) bool { return g.Measure == n.measure }) && !slices.Contains(waived, n.measure) {
			missing, needs = append(missing, fmt.Sprintf("%q", n.measure)), append(needs, n.need)
		}
	}
	if len(missing) == 0 {
		return ""
	}
	if slices.ContainsFunc(gaps, func(g ipc.SandboxGap) bool { return g.Cgo }) {
		needs = slices.Insert(needs, 0, "install a pollux that was built with CGO_ENABLED=0")
	}
	return fmt.Sprintf("the process of guest %s is only partly sandboxed, so an attacker who escapes the guest can reach more of this host than intended: %s. "+
		"To fix this for new processes: %s. If this host can't support it, set without = [%s] under [dataplane] in its configuration",
		s.Guest, textfmt.Short(strings.TrimPrefix(s.Confinement, ipc.PartialConfinementPrefix), maxGapsChars), strings.Join(needs, "; "), strings.Join(missing, ", "))
}
