package alarms

// Fault is a fault that a daemon has found in itself or its host. The daemon keeps running, and reports the fault to
// the other members.
//
// The code that detects the fault sets Code. Code and Subject are part of the alarm's ID, so they must stay the same
// while the numbers in Text change.
type Fault struct {
	Code string `json:"code"`
	// Subject distinguishes faults of the same code, such as by path or guest.
	Subject string `json:"subject"`
	Text    string `json:"text"` // human-readable, including the remedy
}
