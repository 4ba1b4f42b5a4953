package restorepoint

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"time"
)

const (
	// VerifyInterval is how often stored points are verified.
	VerifyInterval = 7 * 24 * time.Hour
	// MissingRetention is how long a missing point stays listed. Its file server may come back.
	MissingRetention = 7 * 24 * time.Hour
	// deletionTimeout is how long after the start of its deletion a point may disappear without being missed.
	deletionTimeout = time.Hour
)

// NeedsVerification reports whether the point is due for verification. A time in the future is from a wrong clock.
func (p Point) NeedsVerification(now time.Time) bool {
	return p.MissingSince.IsZero() && !p.Unmounted && !p.Offsite && p.MissingKey == "" && (p.Unreadable != "" || now.Sub(p.Verified).Abs() > VerifyInterval)
}

// In reports whether the point is in a directory, or in one of its series folders.
func (p Point) In(dir string) bool {
	return p.Directory == dir || path.Dir(p.Directory) == dir && strings.HasPrefix(path.Base(p.Directory), p.Guest+".")
}

// Scan is what a host has found in one directory and its series folders.
type Scan struct {
	Host, Directory string
	Found           []Point
	// Unmounted is true if nothing could be found because the storage of a snapshot is not mounted.
	Unmounted bool
	// Unreadable is the error of the storage, if that has prevented the scan.
	Unreadable string
	// Adopt reports whether to add a point that is not listed yet.
	Adopt func(Point) bool
}

// Apply updates a guest's listed points from the scan. Hosts may share a directory or each have their own under
// the same path, so a host only reports on itself.
func (s Scan) Apply(listed []Point, now time.Time) []Point {
	type slot struct {
		directory, guest string
		number           int
	}
	found := map[slot]Point{}
	for _, p := range s.Found {
		found[slot{p.Directory, p.Guest, p.Number}] = p
	}
	for i, p := range listed {
		if p.Offsite || !p.In(s.Directory) {
			continue
		}
		at, here := slot{p.Directory, p.Guest, p.Number}, slices.Contains(p.Hosts, s.Host)
		switch f, exists := found[at]; {
		case s.Unmounted:
			listed[i].Unmounted = p.Unmounted || here
		case s.Unreadable != "" || f.Unreadable != "":
			delete(found, at)
			if len(p.Hosts) > 0 && p.Hosts[0] == s.Host && p.MissingSince.IsZero() { // the host that verifies it, and so clears this
				listed[i].Unreadable = cmp.Or(s.Unreadable, f.Unreadable)
			}
		case f.MissingKey != "" && (here || f.ID == p.ID): // without the key, its ID may be unknown
			delete(found, at)
			if here && len(p.Hosts) > 1 {
				listed[i] = p.without(s.Host, now)
			} else if here {
				listed[i].MissingKey = f.MissingKey
			}
		case p.Deleting() && f.Packed && f.Incomplete(): // some of its indexes are gone already
			delete(found, at)
			if here {
				listed[i] = p.without(s.Host, now)
			}
		case exists && f.ID == p.ID:
			listed[i] = p.seen(f, s.Host, now)
			delete(found, at)
		case exists && here && f.Time.IsZero(): // no header is readable, so its ID is unknown
			listed[i].Damage, listed[i].FromDamaged = f.Damage, f.FromDamaged
			delete(found, at)
		case here:
			listed[i] = p.without(s.Host, now)
		}
	}
	for _, f := range s.Found {
		if _, unlisted := found[slot{f.Directory, f.Guest, f.Number}]; unlisted && s.Adopt(f) {
			f.Hosts, f.Recorded = []string{s.Host}, f.Verified
			listed = append(listed, f)
		}
	}
	return listed
}

// seen returns the listed point p as a host has now found it.
func (p Point) seen(f Point, host string, now time.Time) Point {
	switch {
	case !p.MissingSince.IsZero():
		f.Hosts = []string{host}
	case slices.Contains(p.Hosts, host):
		f.Hosts = p.Hosts
	default:
		f.Hosts = append(slices.Clone(p.Hosts), host)
	}
	f.AgeFrom, f.LockSeconds, f.Unreadable = p.AgeFrom, p.LockSeconds, p.Unreadable
	if p.Kind == SiteCopy {
		f.Kind, f.Site = p.Kind, p.Site
	}
	if p.Deleting() && now.Sub(p.Expires).Abs() < deletionTimeout {
		f.Expires = p.Expires
	}
	if f.Recorded = f.Verified; p.outdates(f.Recorded) {
		f.Verified = p.Verified
		if !p.Verified.IsZero() {
			if f.Damage == "" {
				f.Damage, f.FromDamaged = p.Damage, p.FromDamaged
			}
		}
	}
	return f
}

// outdates reports whether the listed verification result is newer than the one that a scan has found in the directory.
func (p Point) outdates(recorded time.Time) bool {
	unrecorded := !p.Verified.Equal(p.Recorded)
	return recorded.IsZero() || unrecorded && (recorded.Equal(p.Recorded) || p.Damage != "" && recorded.Before(p.Verified))
}

// Deleting reports whether retention has begun to delete a backup or a site copy.
func (p Point) Deleting() bool { return p.Name == "" && !p.Expires.IsZero() }

// Incomplete reports whether a point that a scan has found may be in the middle of being renamed or deleted.
func (p Point) Incomplete() bool { return p.Damage != "" && !p.Suspect() && p.Verified.IsZero() }

// without returns the point after a host has lost it. The last host stays named.
func (p Point) without(host string, now time.Time) Point {
	if len(p.Hosts) > 1 && !p.Deleting() {
		p.Hosts = slices.DeleteFunc(slices.Clone(p.Hosts), func(h string) bool { return h == host })
	} else if p.MissingSince.IsZero() {
		p.MissingSince, p.Unmounted, p.Unreadable = now, false, ""
	}
	return p
}

// Expire removes hosts that have left the cluster, and points that were deleted or have long been missing.
// A locked point stays listed, so that it is still locked if it returns.
func Expire(listed []Point, isMember func(host string) bool, now time.Time) []Point {
	for i, p := range listed {
		for _, host := range p.Hosts {
			if !p.Offsite && !isMember(host) {
				listed[i] = listed[i].without(host, now)
			}
		}
	}
	return slices.DeleteFunc(listed, func(p Point) bool {
		return !p.MissingSince.IsZero() && p.LockSeconds == 0 && (p.Deleting() || now.Sub(p.MissingSince) > MissingRetention)
	})
}
