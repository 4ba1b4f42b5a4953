// Package labels holds a guest's tags, by which guests are found and selected, and its free-text note. It does no I/O.
//
// Labels are a replicated document, not part of a guest's spec. Only a restore that recreates the guest brings them
// back, because a copy with its original's tags would be stopped or started with it.
package labels

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/names"
)

// Kind is the kind of the documents, which are named after their guest.
const Kind = "labels"

const (
	// MaxTags limits the tags of a guest, and MaxNoteBytes its note.
	MaxTags      = 16
	MaxNoteBytes = 2000
	// MaxTotalBytes limits the documents of all guests, because logins and maintenance also need space in the document
	// store.
	MaxTotalBytes = 4 << 20
)

// Labels are those of one guest.
type Labels struct {
	Tags []string `json:"tags,omitempty"` // sorted, each once
	Note string   `json:"note,omitempty"`
}

// Body is the body of a document.
type Body struct {
	// Created distinguishes the guest from a later one of the same name: see raftstate.Assignment.Created.
	Created uint64 `json:"created"`
	Labels
}

// Of reads the labels of the guest that was created at an index.
func Of(d docstore.Document, created uint64) Labels {
	if d.Version == 0 {
		return Labels{}
	}
	if b, err := docstore.Read[Body](d); err == nil && b.Created == created {
		return b.Labels
	}
	return Labels{}
}

// Equal reports whether both are the same.
func (l Labels) Equal(o Labels) bool { return l.Note == o.Note && slices.Equal(l.Tags, o.Tags) }

// Change is a requested change of labels. What it does not name is left unchanged.
type Change struct {
	Tags        *[]string // replace all
	Add, Remove []string
	Note        *string
}

// With returns the labels after a change, or an error if they are invalid.
func (l Labels) With(c Change) (Labels, error) {
	tags := l.Tags
	if c.Tags != nil {
		tags = *c.Tags
	}
	tags = slices.Concat(tags, c.Add)
	for _, tag := range slices.Concat(tags, c.Remove) {
		if err := names.Tag(tag); err != nil {
			return l, errdefs.At("tags", err)
		}
	}
	gone := map[string]bool{}
	for _, tag := range c.Remove {
		gone[tag] = true
	}
	slices.Sort(tags)
	next := Labels{Tags: slices.DeleteFunc(slices.Compact(tags), func(tag string) bool { return gone[tag] }), Note: l.Note}
	if c.Note != nil { // browsers send CR LF for a line end, and some editors begin a file with a byte order mark
		next.Note = strings.TrimSpace(strings.ReplaceAll(strings.TrimPrefix(*c.Note, "\ufeff"), "\r\n", "\n"))
	}
	switch {
	case len(next.Tags) > MaxTags:
		return l, errdefs.At("tags", fmt.Errorf("the guest would have %d tags; the limit is %d", len(next.Tags), MaxTags))
	case len(next.Note) > MaxNoteBytes:
		return l, errdefs.At("note", fmt.Errorf("the note has %d bytes; the limit is %d", len(next.Note), MaxNoteBytes))
	case !utf8.ValidString(next.Note):
		return l, errdefs.At("note", errors.New("the note is not valid UTF-8"))
	}
	return next, nil
}

// CheckSpace returns an error if a guest's document of the given size would exceed MaxTotalBytes. A document that does
// not grow is always accepted.
func CheckSpace(all []docstore.Document, guest string, bytes int) error {
	sum := bytes
	for _, d := range all {
		switch {
		case d.Name != guest:
			sum += len(d.Body)
		case bytes <= len(d.Body):
			return nil
		}
	}
	if sum > MaxTotalBytes {
		return fmt.Errorf("the notes and tags of all guests would have more than %d MiB: shorten some", MaxTotalBytes>>20)
	}
	return nil
}
