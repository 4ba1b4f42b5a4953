package raftstate

// Cause is the code for a Command's Reason, which is text for people. It does not affect the command. It is empty in entries below level 6
// and in proposals of processes from before that level; readers then fall back to the wording of those releases.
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
	CauseNoStream    Cause = "no-stream"    // it fell silent, or was never opened
)

// Causes of a Stop.
const (
	CausePoweroff Cause = "poweroff" // the guest powered itself off
	CauseCrash    Cause = "crash"
	CauseOrdered  Cause = "ordered" // by an operator or a signal
)
