package ipc

// SwitchFrames are frames that a guest has sent on a network card, and that did not leave it, because switches act upon them: a port may be
// disabled when a spanning-tree frame arrives.
type SwitchFrames struct {
	Card     int    `json:"card"`
	Frames   uint64 `json:"frames"`   // since the process started
	Protocol string `json:"protocol"` // of the last
}
