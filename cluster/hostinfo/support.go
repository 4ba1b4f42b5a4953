package hostinfo

// Support is one member's part of a support bundle. It contains no secrets, and guest data only if that was requested.
type Support struct {
	Files []SupportFile `json:"files"`
	// Missing lists what could not be collected, and why.
	Missing []string `json:"missing,omitempty"`
}

// SupportFile is a file of a support bundle.
type SupportFile struct {
	Name string `json:"name"`
	Text string `json:"text"`
	// Base64 is true if Text encodes a binary file.
	Base64 bool `json:"base64,omitempty"`
}
