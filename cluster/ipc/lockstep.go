package ipc

// RunsBeside is among the orders that a process follows (Hello.Follows) if, as a replica, it runs the guest when its primary asks for that.
const RunsBeside = "run-beside"

// InLockstep is the State in which answers leave that both copies have given.
const InLockstep = "lockstep"

// Lockstep is what a primary tells of a guest whose mode lets it choose. Counters count from when it became the primary, or the guest got the mode.
type Lockstep struct {
	// State is how answers leave now: "checkpoints", "trial" or "lockstep".
	State string `json:"state"`
	// Why says why it is not lockstep.
	Why string `json:"why,omitempty"`
	// Differed is what has differed first since the last trial began, by its port and its kind.
	Differed string `json:"differed,omitempty"`
	// CheckpointUs is what an answer waits for its checkpoint, and WaitUs what one has waited in the last second of lockstep. 0: not known.
	CheckpointUs float64 `json:"checkpoint_wait_us,omitempty"`
	WaitUs       float64 `json:"wait_us,omitempty"`
	// SavedSeconds is what all answers together have waited less in lockstep; negative: more.
	SavedSeconds float64 `json:"saved_seconds"`
	// Agreed are the answers that both copies have given. Differences and Late count the checkpoints for those that the second copy gave otherwise, or
	// not in time.
	Agreed      uint64 `json:"agreed"`
	Differences uint64 `json:"differences"`
	Late        uint64 `json:"late"`
}

// SecondCopy is what it costs a replica's host that the guest runs there too.
type SecondCopy struct {
	// Processors is how many its vCPUs have taken in the last second.
	Processors float64 `json:"processors"`
}
