package ipc

// CapLockstep is in Hello.Capabilities if the process, as a replica, runs a second copy of the guest at its primary's
// request.
const CapLockstep = "run-beside"

// InLockstep is the Lockstep.State in which a response is released once both copies have sent it.
const InLockstep = "lockstep"

// Lockstep is a primary's status for a guest whose mode allows lockstep. Counters start when the process became the
// primary, or when the guest got that mode.
type Lockstep struct {
	// State is how responses are currently released: "checkpoints", "trial" or "lockstep".
	State string `json:"state"`
	// Why is the reason why State is not "lockstep".
	Why string `json:"why,omitempty"`
	// Differed gives the port and kind of the first difference since the last trial began.
	Differed string `json:"differed,omitempty"`
	// CheckpointUs is how long a response waits for its checkpoint, and WaitUs how long one waited in the last second
	// of lockstep. Each is 0 if unknown.
	CheckpointUs float64 `json:"checkpoint_wait_us,omitempty"`
	WaitUs       float64 `json:"wait_us,omitempty"`
	// SavedSeconds is the total waiting time of responses that lockstep has saved. It is negative if they waited
	// longer.
	SavedSeconds float64 `json:"saved_seconds"`
	// Agreed counts the responses that both copies sent. Differences and Late count the checkpoints taken because the
	// second copy's response differed or was late.
	Agreed      uint64 `json:"agreed"`
	Differences uint64 `json:"differences"`
	Late        uint64 `json:"late"`
}

// SecondCopy is the cost of running the guest's second copy on the replica's host.
type SecondCopy struct {
	// Processors is the number of CPUs that its vCPUs used in the last second.
	Processors float64 `json:"processors"`
}
