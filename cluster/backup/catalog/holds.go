package catalog

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/textfmt"
)

const (
	// HoldKind is the kind of the documents that hold a retention.Hold under a guest's name.
	HoldKind   = "retention-hold"
	noticeKind = "retention-notices"
	// The newest maxNotices notices fit into one document.
	maxNotices, noticeBytes = 16, 400
)

func (c *Catalog) holdDocument(guest string) docstore.Document {
	return c.deps.Node.Document(HoldKind, cmp.Or(guest, "*"))
}

// Hold returns the hold on a guest, or on the cluster if guest is "". It returns nil if there is none.
func (c *Catalog) Hold(guest string) *retention.Hold {
	d := c.holdDocument(guest)
	if d.Version == 0 {
		return nil
	}
	h, _ := docstore.Read[retention.Hold](d) // an unreadable one still counts
	h.Guest = guest                          // it may have been renamed
	return &h
}

// HoldOn returns the hold that covers a guest, or nil.
func (c *Catalog) HoldOn(guest string) *retention.Hold { return cmp.Or(c.Hold(""), c.Hold(guest)) }

// CheckDiscard refuses to replace a guest's disks without an undo point under a hold. It is binding only after CatchUp.
func (c *Catalog) CheckDiscard(guest string) error {
	if h := c.HoldOn(guest); h != nil {
		return errdefs.Errorf("the current disks must be kept as an undo point: %s; %s", h.Text(), h.Remedy())
	}
	return nil
}

// Holds lists all holds, the cluster's first.
func (c *Catalog) Holds() []retention.Hold {
	all := []retention.Hold{}
	for _, d := range c.deps.Node.Documents(HoldKind) {
		h, _ := docstore.Read[retention.Hold](d)
		h.Guest = strings.TrimPrefix(d.Name, "*")
		all = append(all, h)
	}
	return all
}

// PlaceHold stores a hold, unless its scope has one. It outlasts its guest.
func (c *Catalog) PlaceHold(ctx context.Context, h retention.Hold) error {
	return retryConflicts(ctx, func() error { // it always posts, because this member may have missed a release
		return c.deps.Node.Post(ctx, c.holdDocument(h.Guest), cmp.Or(c.Hold(h.Guest), &h), h.By)
	})
}

// ReleaseHold removes the hold on a guest, or with "" the cluster's.
func (c *Catalog) ReleaseHold(ctx context.Context, guest string) error {
	return c.deps.Node.Post(ctx, c.holdDocument(guest), nil, "")
}

// Notices returns the current notices, oldest first.
func (c *Catalog) Notices() []retention.Notice {
	all, _ := docstore.Read[[]retention.Notice](c.deps.Node.Document(noticeKind, "cluster"))
	now, _ := c.clock()
	return slices.DeleteFunc(all, func(n retention.Notice) bool { return now.Sub(n.At) > retention.NoticeTime })
}

// Notify raises an alarm about a change that lets restore points be deleted sooner.
func (c *Catalog) Notify(ctx context.Context, guest, text string) error {
	now, err := c.tick(ctx)
	if err != nil {
		return err
	}
	return retryConflicts(ctx, func() error {
		d := c.deps.Node.Document(noticeKind, "cluster")
		all := append(c.Notices(), retention.Notice{At: now, Guest: guest, Text: textfmt.Short(text, noticeBytes)})
		return c.deps.Node.Post(ctx, d, all[max(0, len(all)-maxNotices):], "")
	})
}
