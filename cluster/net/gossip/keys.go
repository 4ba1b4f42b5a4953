package gossip

import (
	"bytes"
	"fmt"
	"slices"
)

// A key is rotated in three steps, so that members can always decrypt each other's messages: all add the new key, then
// each starts to use it, and once all do they drop the old one. The caller coordinates the steps.

// AddKey accepts messages encrypted with an additional key.
func (l *List) AddKey(key []byte) error {
	if err := l.ring.AddKey(key); err != nil {
		return fmt.Errorf("add a gossip key: %w", err)
	}
	return nil
}

// UseKey switches encryption to a key that was added.
func (l *List) UseKey(key []byte) error {
	if err := l.ring.UseKey(key); err != nil {
		return fmt.Errorf("use a gossip key: %w", err)
	}
	return nil
}

// DropOtherKeys removes all keys but the one in use.
func (l *List) DropOtherKeys() error {
	// Remove from the end: memberlist shifts the keys after a removed one while other goroutines may be reading them.
	for _, key := range slices.Backward(slices.Clone(l.ring.GetKeys())[1:]) {
		if err := l.ring.RemoveKey(key); err != nil {
			return fmt.Errorf("remove a gossip key: %w", err)
		}
	}
	return nil
}

// Key returns the key used for encryption.
func (l *List) Key() []byte { return l.ring.GetPrimaryKey() }

// HasKey reports whether messages encrypted with key are accepted.
func (l *List) HasKey(key []byte) bool {
	return slices.ContainsFunc(l.ring.GetKeys(), func(k []byte) bool { return bytes.Equal(k, key) })
}

// IsOnlyKey reports whether key is the only one in the keyring.
func (l *List) IsOnlyKey(key []byte) bool {
	return len(l.ring.GetKeys()) == 1 && bytes.Equal(l.Key(), key)
}
