package hostinfo

// Support is one member's part of a support bundle. It contains no secrets and no guest data.
type Support struct {
	Files []SupportFile `json:"files"`
	// Missing says what could not be collected, and why.
	Missing []string `json:"missing,omitempty"`
}

// SupportFile is a text file of a support bundle.
type SupportFile struct {
	Name string `json:"name"`
	Text string `json:"text"`
}
