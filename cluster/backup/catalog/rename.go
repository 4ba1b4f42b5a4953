package catalog

import (
	"maps"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/internal/errdefs"
)

// A rename changes no restore point. Point.Guest is the name that its files bear, and it is stored, scanned and verified
// under that name. Listings and the gate attribute it to the renamed guest.

// inherits reports whether a point was taken of guest a before its last rename.
func (c *Catalog) inherits(a *raftstate.Assignment, p restorepoint.Point) bool {
	switch {
	case len(a.Former) == 0, p.Kind == restorepoint.SiteCopy && !p.Offsite: // copies from other sites follow the sender's names
		return false
	case p.Cluster == c.deps.Cluster && p.Index >= a.Created:
		return p.Index < a.NamedAt() && a.NameAt(p.Index) == p.Guest
	}
	return p.Guest == a.NameAt(0) && (p.UUID == "" || strings.EqualFold(p.UUID, c.Owner(*a).UUID)) // it may have been restored from these
}

// heir returns the renamed guest that a point belongs to, or nil.
func (c *Catalog) heir(p restorepoint.Point) (heir *raftstate.Assignment) {
	for _, a := range c.deps.Node.Renamed() {
		if !c.inherits(a, p) {
			continue
		}
		if _, exists := c.deps.Node.RenamedGuest(a.Created); heir == nil || exists && a.Created < heir.Created {
			heir = a // the original precedes a restored copy, unless it was deleted
		}
	}
	return heir
}

// GuestOf returns the name under which a point is listed.
func (c *Catalog) GuestOf(p restorepoint.Point) string {
	if a := c.heir(p); a != nil {
		return a.Guest
	}
	return p.Guest
}

// names returns the names that the files of a guest's points may bear.
func (c *Catalog) names(guest string) []string {
	names := []string{guest}
	for _, a := range c.deps.Node.Renamed() {
		if a.Guest == guest {
			names = append(names, a.FormerNames()...)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// attribute regroups pages by GuestOf. The result is shared and read-only, and must not be stored.
func (c *Catalog) attribute(stored map[string][]page) map[string][]page {
	var former []string
	for _, a := range c.deps.Node.Renamed() {
		former = append(former, a.FormerNames()...)
	}
	if len(former) == 0 {
		return stored
	}
	slices.Sort(former)
	former = slices.Compact(former)
	listed := maps.Clone(stored)
	for _, name := range former {
		delete(listed, name)
	}
	for _, name := range former {
		for _, p := range stored[name] {
			parts := map[string][]restorepoint.Point{}
			for _, point := range p.points {
				guest := c.GuestOf(point)
				parts[guest] = append(parts[guest], point)
			}
			for guest, points := range parts {
				p.points = points
				listed[guest] = append(slices.Clip(listed[guest]), p)
			}
		}
	}
	return listed
}

// CheckRename refuses a rename after which a hold would cover other points than before.
func (c *Catalog) CheckRename(guest, to string) error {
	h := c.Hold(to)
	if h == nil && slices.ContainsFunc(c.List(guest), func(p restorepoint.Point) bool {
		return p.Status == restorepoint.OtherGuest || p.Kind == restorepoint.SiteCopy && !p.Offsite
	}) {
		h = c.Hold(guest)
	}
	if h != nil {
		return errdefs.Errorf("a hold covers the restore points of another guest named %s: %s; %s", h.Guest, h.Text(), h.Remedy())
	}
	return nil
}
