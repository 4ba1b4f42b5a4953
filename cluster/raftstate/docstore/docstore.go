// Package docstore is the replicated store for cluster state other than guests, members and users. It holds small JSON
// documents, each identified by a kind and a name: for example, alarm acknowledgements, alarm recipients, and how long
// a guest may stay unprotected. Every change is a compare-and-swap on the document's version. The package is a pure
// state machine: Raft replicates the table and orders the changes.
//
// The store does not interpret documents. The package that owns a kind defines its meaning and validates what it
// writes. It must treat a document that it does not understand as absent, because a newer version may have written it.
package docstore

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"unicode/utf8"
)

// Document is one stored document.
type Document struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Version is the index of the log entry that wrote the document. It never repeats, even if the document is removed
	// and recreated.
	Version uint64          `json:"version"`
	Body    json.RawMessage `json:"body"`
	// By is the user who requested the change. AtUnix is its time, by the proposing member's clock.
	By     string `json:"by,omitempty"`
	AtUnix int64  `json:"at_unix,omitempty"`
	// Seen is the member's applied index when it read the document. It is not stored.
	Seen uint64 `json:"-"`
}

// Change creates, replaces or removes one document.
type Change struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
	// Replaces is the version that the proposer read, or 0 if the document did not exist. The change is rejected if the
	// document has changed since.
	Replaces uint64 `json:"replaces,omitempty"`
	// Seen is the proposer's applied index. It keeps a late duplicate from recreating a document that was removed
	// afterwards.
	Seen uint64 `json:"seen,omitempty"`
	// Body is the new content. An empty Body removes the document.
	Body   json.RawMessage `json:"body,omitempty"`
	By     string          `json:"by,omitempty"`
	AtUnix int64           `json:"at_unix,omitempty"`
}

const (
	// MaxBodyBytes limits the size of a document, and maxDocuments the number of documents per kind.
	MaxBodyBytes = 16 << 10
	maxDocuments = 4096
	maxKinds     = 64
	maxNameBytes = 200
	maxByBytes   = 200
	// maxTotalBytes limits the total size of all bodies, because every snapshot contains the whole table.
	maxTotalBytes = 16 << 20
)

var kindSyntax = regexp.MustCompile(`^[a-z][a-z0-9-]{0,30}$`)

// Table holds all documents. The zero value is an empty table, ready to use.
type Table struct {
	// Documents is keyed by kind, then by name.
	Documents map[string]map[string]Document `json:"documents,omitempty"`
	// Removed maps each kind to the index of the last entry that removed a document of that kind.
	Removed map[string]uint64 `json:"removed,omitempty"`
}

// Apply applies the change at the given log index, or returns why it is rejected. A duplicate of an applied change
// counts as applied as long as the document is still its result.
func (t *Table) Apply(c Change, index uint64) (refused string) {
	if b, err := json.Marshal(c.Body); err == nil && len(c.Body) > 0 {
		// Normalize the body as a snapshot would. Otherwise members restored from a snapshot would compare different
		// bytes than the others.
		c.Body = b
	}
	if err := c.check(); err != nil {
		return err.Error()
	}
	old, exists := t.Documents[c.Kind][c.Name]
	remove := len(c.Body) == 0
	switch {
	case exists && !remove && old.Version > c.Seen && old.isResultOf(c), !exists && remove && t.Removed[c.Kind] > c.Seen:
		return ""
	case old.Version != c.Replaces:
		return fmt.Sprintf("%s %q was changed by somebody else at the same moment; look at it again", c.Kind, c.Name)
	case remove && !exists:
		return fmt.Sprintf("there is no %s %q", c.Kind, c.Name)
	case remove:
		t.remove(c.Kind, c.Name, index)
		return ""
	case !exists && t.Removed[c.Kind] > c.Seen:
		return fmt.Sprintf("a %s was removed at the same moment; try again", c.Kind)
	case !exists && len(t.Documents[c.Kind]) >= maxDocuments:
		return fmt.Sprintf("there are %d documents of the kind %s already", maxDocuments, c.Kind)
	case !t.hasKind(c.Kind) && t.kinds() >= maxKinds:
		return fmt.Sprintf("there are %d kinds of documents already", maxKinds)
	case t.bytes()-len(old.Body)+len(c.Body) > maxTotalBytes:
		return fmt.Sprintf("the documents have %d MiB already, which is the most that is kept", maxTotalBytes>>20)
	}
	if t.Documents == nil {
		t.Documents = map[string]map[string]Document{}
	}
	if t.Documents[c.Kind] == nil {
		t.Documents[c.Kind] = map[string]Document{}
	}
	t.Documents[c.Kind][c.Name] = Document{Kind: c.Kind, Name: c.Name, Version: index, Body: c.Body, By: c.By, AtUnix: c.AtUnix}
	return ""
}

func (t *Table) remove(kind, name string, index uint64) {
	delete(t.Documents[kind], name)
	if len(t.Documents[kind]) == 0 {
		delete(t.Documents, kind)
	}
	if len(t.Documents) == 0 {
		t.Documents = nil // match the state after restoring a snapshot
	}
	if t.Removed == nil {
		t.Removed = map[string]uint64{}
	}
	t.Removed[kind] = index
}

func (t *Table) hasKind(kind string) bool {
	_, removed := t.Removed[kind]
	return removed || t.Documents[kind] != nil
}

func (t *Table) kinds() int {
	n := len(t.Removed)
	for kind := range t.Documents {
		if _, removed := t.Removed[kind]; !removed {
			n++
		}
	}
	return n
}

func (t *Table) bytes() (n int) {
	for _, documents := range t.Documents {
		for _, d := range documents {
			n += len(d.Body)
		}
	}
	return n
}

func (d Document) isResultOf(c Change) bool {
	return bytes.Equal(d.Body, c.Body) && d.By == c.By && d.AtUnix == c.AtUnix
}

func (c Change) check() error {
	switch {
	case !kindSyntax.MatchString(c.Kind):
		return fmt.Errorf("%q can't be a kind of documents", c.Kind)
	case c.Name == "" || len(c.Name) > maxNameBytes || !utf8.ValidString(c.Name):
		return fmt.Errorf("the name of a %s has 1 to %d bytes of UTF-8, not %d", c.Kind, maxNameBytes, len(c.Name))
	case len(c.Body) > MaxBodyBytes:
		return fmt.Errorf("%s %q has %d bytes; at most %d are possible", c.Kind, c.Name, len(c.Body), MaxBodyBytes)
	case len(c.Body) > 0 && !json.Valid(c.Body):
		return fmt.Errorf("%s %q is no JSON", c.Kind, c.Name)
	case len(c.By) > maxByBytes || !utf8.ValidString(c.By):
		return fmt.Errorf("who changes %s %q has a name of %d bytes; at most %d are possible", c.Kind, c.Name, len(c.By), maxByBytes)
	}
	return nil
}

// Get returns a document, and whether it exists.
func (t *Table) Get(kind, name string) (Document, bool) {
	d, ok := t.Documents[kind][name]
	return d, ok
}

// LastRemoval returns the index of the last entry that removed a document of this kind, or 0 if there is none.
func (t *Table) LastRemoval(kind string) uint64 { return t.Removed[kind] }

// List returns all documents of a kind, sorted by name.
func (t *Table) List(kind string) []Document {
	all := make([]Document, 0, len(t.Documents[kind]))
	for _, d := range t.Documents[kind] {
		all = append(all, d)
	}
	slices.SortFunc(all, func(a, b Document) int { return cmp.Compare(a.Name, b.Name) })
	return all
}

// Check validates a decoded table, such as one from a snapshot.
func (t *Table) Check() error {
	if t.kinds() > maxKinds {
		return fmt.Errorf("%d kinds of documents; at most %d are kept", t.kinds(), maxKinds)
	}
	for kind, documents := range t.Documents {
		if len(documents) > maxDocuments {
			return fmt.Errorf("%d documents of the kind %s; at most %d are kept", len(documents), kind, maxDocuments)
		}
		for name, d := range documents {
			if d.Kind != kind || d.Name != name || len(d.Body) == 0 {
				return fmt.Errorf("%s %q is filed under %s %q, or empty", d.Kind, d.Name, kind, name)
			}
			if err := (Change{Kind: d.Kind, Name: d.Name, Body: d.Body, By: d.By}).check(); err != nil {
				return err
			}
		}
	}
	return nil
}
