// Package labels is what people write on a guest: tags, by which guests are found and chosen, and a note for whoever looks at it. It is pure.
//
// Labels are a replicated document and no part of a guest's spec. Only a restore that recreates the guest brings them back: a copy that had
// the tags of its original would be stopped or started with it.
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

// Kind is that of the documents. Each has the name of its guest.
const Kind = "labels"

const (
	// TagsMax bounds the tags of a guest, and NoteMax its note, in bytes.
	TagsMax = 16
	NoteMax = 2000
	// AllMax bounds the documents of all guests, in bytes: logins and maintenance need room in the document store, too.
	AllMax = 4 << 20
)

// Labels are those of one guest.
type Labels struct {
	Tags []string `json:"tags,omitempty"` // sorted, each once
	Note string   `json:"note,omitempty"`
}

// Body is that of a document.
type Body struct {
	// Created tells the guest from a later one of its name: raftstate.Assignment.Created.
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

// Equal says that both are the same.
func (l Labels) Equal(o Labels) bool { return l.Note == o.Note && slices.Equal(l.Tags, o.Tags) }

// Change is what somebody wants to be different. What it does not name stays.
type Change struct {
	Tags        *[]string // replace all
	Add, Remove []string
	Note        *string
}

// With returns the labels after a change, or says what is wrong with it.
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
	case len(next.Tags) > TagsMax:
		return l, errdefs.At("tags", fmt.Errorf("the guest would have %d tags; the limit is %d", len(next.Tags), TagsMax))
	case len(next.Note) > NoteMax:
		return l, errdefs.At("note", fmt.Errorf("the note has %d bytes; the limit is %d", len(next.Note), NoteMax))
	case !utf8.ValidString(next.Note):
		return l, errdefs.At("note", errors.New("the note is not valid UTF-8"))
	}
	return next, nil
}

// Room says why the document store does not take a document of so many bytes for a guest. One that does not grow is always taken.
func Room(all []docstore.Document, guest string, bytes int) error {
	sum := bytes
	for _, d := range all {
		switch {
		case d.Name != guest:
			sum += len(d.Body)
		case bytes <= len(d.Body):
			return nil
		}
	}
	if sum > AllMax {
		return fmt.Errorf("the notes and tags of all guests would have more than %d MiB: shorten some", AllMax>>20)
	}
	return nil
}
