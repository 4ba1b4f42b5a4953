package hostinfo

import "time"

// Encryption is the state of a cluster's encryption. It contains no secrets.
type Encryption struct {
	Enabled     bool            `json:"enabled"`
	Keys        []EncryptionKey `json:"keys,omitempty"`
	Unreachable []string        `json:"unreachable,omitempty"`
	Warnings    []string        `json:"warnings,omitempty"`
}

// EncryptionKey describes a key, and where it is.
type EncryptionKey struct {
	ID        string    `json:"id"`
	Added     time.Time `json:"added"`
	Current   bool      `json:"current,omitempty"`
	MissingOn []string  `json:"missing_on,omitempty"`
}
