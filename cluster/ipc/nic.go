package ipc

// SwitchFrames counts a NIC's outgoing frames that were dropped because switches act on them. For example, a
// spanning-tree frame may disable the switch port.
type SwitchFrames struct {
	Card     int    `json:"card"`
	Frames   uint64 `json:"frames"`   // since the process started
	Protocol string `json:"protocol"` // of the last frame
}
