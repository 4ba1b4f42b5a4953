package raftstate

// Cause is the machine-readable code for a Command's Reason. It does not affect the command. It is empty in entries
// below level 6 and in proposals from processes older than that level; readers then fall back to matching the Reason
// texts of those releases.
type Cause string

// Causes of a Surrender or an evacuation: the part of the host that fails.
const (
	CauseNetwork Cause = "network"
	CauseStall   Cause = "stall"
	CauseMemory  Cause = "memory"
	CauseDisk    Cause = "disk"
	CauseHost    Cause = "host" // any other part
)

// Causes of a Promote.
const (
	CauseStreamEnded Cause = "stream-ended" // the connection was closed
	CauseNoStream    Cause = "no-stream"    // the stream timed out, or was never opened
)

// Causes of a Stop.
const (
	CausePoweroff  Cause = "poweroff" // the guest powered itself off
	CauseCrash     Cause = "crash"
	CauseRequested Cause = "ordered" // by an operator or a signal
)
