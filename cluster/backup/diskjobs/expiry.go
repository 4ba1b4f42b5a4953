package diskjobs

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sort"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/cluster/backup/retention"
	"github.com/pollux-ha/pollux/cluster/backup/snapshotstore"
	"github.com/pollux-ha/pollux/cluster/consensus"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/internal/errdefs"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// expiryInterval is how often a host checks for expired snapshots.
	expiryInterval = time.Second
	// recheckPerPoint spaces out the checks of a guest whose expired snapshots are kept, since each sorts all its points.
	recheckPerPoint = 20 * time.Millisecond
)

// Why a snapshot is removed. These texts are stored in events.
const (
	deleted  = "deleted"
	expired  = "expired"
	evicted  = "deleted to free disk space"
	setAside = "put aside with its deleted guest"
)

func (d *Manager) deleteSnapshot(ctx context.Context, o Request) error {
	n, err := d.find(o.Guest, o.From.Snapshot)
	if err != nil {
		return err
	}
	return d.remove(ctx, n, deleted)
}

func (d *Manager) deletion(n hostinfo.Snapshot, why string) retention.Deletion {
	return retention.Deletion{Guest: n.Guest, FormerName: n.FormerName, Directory: d.store.Path(n), Snapshot: n.Name, Points: 1, MinAge: n.Expires.Sub(n.Time), Explicit: why != expired}
}

func (d *Manager) remove(ctx context.Context, n hostinfo.Snapshot, why string) error {
	return d.deps.Catalog.Delete(ctx, d.deletion(n, why), func() error {
		how := d.store.Delete
		if why == setAside {
			how = d.store.SetAside
		}
		err := how(n)
		if err == nil {
			d.deps.Records.Note(audit.GuestSnapshot, n.Guest, 0, map[string]any{"what": why, "snapshot": n.Name, "bytes": n.Bytes})
		}
		return err
	})
}

// expiryLoop applies the retention to this host's snapshots, and sets those of deleted guests aside.
func (d *Manager) expiryLoop() {
	ctx, next := d.deps.Tasks.Context(), map[string]time.Time{}
	for lastError, pause := "", expiryInterval; throttle.Sleep(ctx, pause); {
		maps.DeleteFunc(next, func(_ string, at time.Time) bool { return time.Now().After(at) })
		var errs error
		for rest := d.Entries(); len(rest) > 0 && d.deps.Node.Current(); {
			guest := rest[0].Guest
			n := sort.Search(len(rest), func(i int) bool { return rest[i].Guest > guest })
			if _, waits := next[guest]; !waits {
				points, err := d.expireGuest(ctx, guest, rest[:n])
				next[guest], errs = time.Now().Add(time.Duration(points)*recheckPerPoint), errors.Join(errs, err)
			}
			rest = rest[n:]
		}
		if pause = expiryInterval; errs == nil || ctx.Err() != nil || errors.Is(errs, consensus.ErrNoQuorum) {
			continue
		}
		if pause = time.Minute; errs.Error() != lastError {
			lastError = errs.Error()
			d.fault("a snapshot can't be removed", errs)
		}
	}
}

// ofDeletedGuest reports whether a snapshot's guest no longer exists under any name.
func (d *Manager) ofDeletedGuest(n hostinfo.Snapshot) bool {
	a, exists := d.deps.Node.Guest(n.Guest)
	_, renamed := d.deps.Node.RenamedGuest(n.Created)
	return !renamed && (!exists || a.Created != n.Created)
}

// AwaitSetAside waits until expiryLoop has set aside the snapshots of all deleted guests of one name.
func (d *Manager) AwaitSetAside(ctx context.Context, guest string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*expiryInterval)
	defer cancel()
	for {
		entries := d.Entries()
		i := slices.IndexFunc(entries, func(e *snapshotstore.Entry) bool { return e.Guest == guest && d.ofDeletedGuest(e.Snapshot) })
		if i < 0 {
			return nil
		} else if !throttle.Sleep(ctx, expiryInterval/20) {
			return errdefs.Errorf("snapshot %s of the deleted guest has not moved to deleted/ yet: try again when it is not in use and its storage is mounted", entries[i].Name)
		}
	}
}

// expireGuest applies the retention to one guest's snapshots, and returns how many points it had to examine.
func (d *Manager) expireGuest(ctx context.Context, guest string, entries []*snapshotstore.Entry) (points int, errs error) {
	a, exists := d.deps.Node.Guest(guest)
	schedule, now := Schedule(d.deps.Node, &a), d.deps.Config.Now()
	due := map[string][]hostinfo.Snapshot{}
	for _, e := range entries {
		switch n := e.Snapshot; {
		case !exists || a.Created != n.Created:
			if d.ofDeletedGuest(n) { // otherwise the next pass has its new name
				due[setAside] = append(due[setAside], n)
			}
		case n.Undo && errors.Is(checkSpace(e.Dir), syscall.ENOSPC):
			due[evicted] = append(due[evicted], n)
		case schedule.Expires(n).After(n.Expires):
			errs = cmp.Or(errs, d.store.Extend(e, schedule.Expires(n)))
			d.deps.Catalog.Refresh(guest)
		case !n.Expires.IsZero() && now.After(n.Expires):
			due[expired] = append(due[expired], n)
		}
	}
	if len(due) == 0 {
		return 0, errs
	}
	gate := d.deps.Catalog.Gate(guest)
	due[expired] = schedule.Expired(due[expired], gate.Points, a.Runs(), now)
	for why, all := range due {
		for _, n := range all {
			if gate.Check(d.deletion(n, why)) != nil || errors.Is(errs, consensus.ErrNoQuorum) {
				continue
			}
			if err := d.remove(ctx, n, why); !retention.Vetoed(err) {
				errs = errors.Join(errs, err)
			}
		}
	}
	return len(gate.Points), errs
}
