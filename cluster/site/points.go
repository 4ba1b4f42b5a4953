package site

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
)

// maxListed limits how many of a guest's copies the sender lists.
const maxListed = 1000

// Received selects the newest of a guest's sorted restore points that have come from the site.
func (s *Site) Received(points []restorepoint.Point) []restorepoint.Point {
	points = slices.DeleteFunc(points, func(p restorepoint.Point) bool { return p.Site != s.Name || p.Offsite || !p.MissingSince.IsZero() })
	return points[max(0, len(points)-maxListed):]
}

// Version changes whenever a point is added, removed or verified.
func Version(points []restorepoint.Point) string {
	var all []byte
	for _, p := range points {
		all = fmt.Appendln(all, p.ID, p.Verified.Unix(), p.Damage)
	}
	return shortHash(all)
}

func shortHash(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:6])
}

// Mirror replaces the site's entries among a guest's restore points with those that the site has reported.
func (s *Site) Mirror(guest string, listed, reported []restorepoint.Point) []restorepoint.Point {
	id := func(theirs string) string { // two sites may use the same path, and so the same IDs
		if theirs == "" {
			return ""
		}
		return shortHash([]byte(s.Name + "/" + theirs))
	}
	listed = slices.DeleteFunc(listed, func(p restorepoint.Point) bool { return p.Offsite && p.Site == s.Name })
	for _, p := range reported[max(0, len(reported)-maxListed):] {
		listed = append(listed, restorepoint.Point{
			ID: id(p.ID), Parent: id(p.Parent), Kind: restorepoint.SiteCopy, Guest: guest, Site: s.Name, Offsite: true, UUID: p.UUID,
			Capture: p.Capture, Hardware: p.Hardware, Directory: p.Directory, Number: p.Number, Bytes: p.Bytes, Verified: p.Verified, Damage: p.Damage, FromDamaged: p.FromDamaged,
			Encrypted: p.Encrypted,
		})
	}
	return listed
}

// Damage returns the reported damage in the series that was sent last, or "", and the time of the newest good copy.
func (r *Record) Damage(reported []restorepoint.Point) (damage string, good time.Time) {
	for _, p := range reported {
		if p.Damage == "" {
			good = p.Time
		} else if damage == "" && !p.Suspect() && strings.HasSuffix(p.Directory, "."+r.Series) {
			damage = p.Damage
		}
	}
	return damage, good
}
