package gossip

import (
	"bytes"
	"fmt"
	"slices"
)

// A key is changed in three steps, so that members go on hearing each other: all take the new one, then each uses it, and when all do they
// drop the old one. Who decides when is the caller.

// Take has messages heard that are encrypted with one more key.
func (l *List) Take(key []byte) error {
	if err := l.ring.AddKey(key); err != nil {
		return fmt.Errorf("add a gossip key: %w", err)
	}
	return nil
}

// Use encrypts with a key that was taken.
func (l *List) Use(key []byte) error {
	if err := l.ring.UseKey(key); err != nil {
		return fmt.Errorf("use a gossip key: %w", err)
	}
	return nil
}

// Drop forgets all keys but the one that is used.
func (l *List) Drop() error {
	// From the end: the library moves what comes after a key that it removes, while others may read it.
	for _, key := range slices.Backward(slices.Clone(l.ring.GetKeys())[1:]) {
		if err := l.ring.RemoveKey(key); err != nil {
			return fmt.Errorf("remove a gossip key: %w", err)
		}
	}
	return nil
}

// Key is the one that is used, Takes says whether messages with another one are heard, and Settled that there is no other.
func (l *List) Key() []byte { return l.ring.GetPrimaryKey() }

// Takes says whether messages that are encrypted with a key are heard.
func (l *List) Takes(key []byte) bool {
	return slices.ContainsFunc(l.ring.GetKeys(), func(k []byte) bool { return bytes.Equal(k, key) })
}

// Settled says that a key is the only one.
func (l *List) Settled(key []byte) bool {
	return len(l.ring.GetKeys()) == 1 && bytes.Equal(l.Key(), key)
}
