package sitesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupplan"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// standbySender returns the host that updates a guest's standby, preferably its replica's, or "".
func (s *Sites) standbySender(a *raftstate.Assignment) string {
	for _, host := range backupplan.Sources(a) {
		if s.alive(host) {
			return host
		}
	}
	return ""
}

// standbyDue reports whether a guest's standby needs an update from this host. elapsed is the time since the last one
// began.
func (l *client) standbyDue(guest string, elapsed time.Duration) bool {
	a, exists := l.deps.Node.Guest(guest)
	if !exists || l.standbySender(&a) != l.deps.Config.Name || !a.Spec.HasWritableDisk() {
		return false
	}
	state, kept := l.standbyOf(l.to, guest)
	if !kept || l.record(l.to, guest).TakenOver {
		return false
	}
	n := site.Need{RPO: l.to.To.RPO(guest), Stopped: !a.Runs(), Unchanged: state.Unchanged(&a, l.deps.Cluster)}
	if last := l.deps.Backups.State(&a).Planned; last != nil {
		n.Backup = last.At
	}
	switch m := l.move(l.to); {
	case m.Active() && m.Phase == site.HandingOver:
		return false
	case m.Active():
		n.RPO, n.Index = site.MinRPO, m.Index
	}
	return n.Due(state, elapsed)
}

// startUpdates starts a goroutine for each guest whose standby this host keeps up to date.
func (l *client) startUpdates(ctx context.Context) {
	for _, guest := range l.guests(l.to) {
		if _, active := l.updating.Load(guest); !active && l.standbyDue(guest, site.MaxRPO) {
			l.updating.Store(guest, nil)
			go func() {
				defer l.updating.Delete(guest)
				l.follow(ctx, guest)
			}()
		}
	}
}

// follow updates a guest's standby for as long as more updates are to come.
func (l *client) follow(ctx context.Context, guest string) {
	defer l.withContact(l.to, func(c *contact) { delete(c.errors, guest) })
	var began time.Time
	for retry := (backoff{}); slices.Contains(l.guests(l.to), guest) && l.standbyDue(guest, site.MaxRPO); {
		if time.Now().After(retry.until) && l.standbyDue(guest, time.Since(began)) {
			began = time.Now()
			if err := l.updateStandby(ctx, guest); err == nil {
				retry = backoff{}
			} else if retry = retry.longer(cmp.Or(min(l.to.To.RPO(guest)/2, maxBackoff), maxBackoff)); ctx.Err() == nil {
				l.withContact(l.to, func(c *contact) { c.errors[guest] = textfmt.Short(err.Error(), maxErrorLength) })
			}
		}
		if !throttle.Sleep(ctx, pollInterval/2) {
			return
		}
	}
}

func (l *client) updateStandby(ctx context.Context, guest string) error {
	u := &update{l: l, guest: guest, compared: map[int]bool{}}
	u.ctx, u.fail = context.WithCancelCause(ctx)
	defer u.requests.Wait()
	defer u.fail(nil)
	if err := l.deps.DiskJobs.SendChanges(u.ctx, guest, l.to.Name, u); err != nil {
		return err
	}
	if l.to.To.RPO(guest) == 0 {
		l.changed.Store(true)
	}
	a, _ := l.deps.Node.Guest(guest)
	_ = l.update(ctx, l.to, guest, func(r *site.Record) { r.Created = a.Created }) // otherwise after the next update
	return nil
}

// awaitStandby lets a guest's standby catch up before a retained copy is sent, which the site then builds from it.
func (l *client) awaitStandby(ctx context.Context, guest string, b *backupplan.Backup) {
	for {
		var asked bool
		l.withContact(l.to, func(c *contact) { asked = c.asked })
		a, _ := l.deps.Node.Guest(guest)
		state, kept := l.standbyOf(l.to, guest)
		ready := !kept || state.Error != "" || state.ID != "" && !state.Time.Before(b.At) || state.Unchanged(&a, l.deps.Cluster)
		if asked && (ready || l.standbySender(&a) == "" || l.record(l.to, guest).TakenOver) || !throttle.Sleep(ctx, pollInterval/2) {
			return
		}
	}
}

// update is a diskjobs.Update.
type update struct {
	l         *client
	guest, id string
	ctx       context.Context // its cause is the first error of a request
	fail      context.CancelCauseFunc
	requests  sync.WaitGroup

	batch *[MaxChunkBytes]byte
	used  int

	compared map[int]bool // the disks whose checksums were needed
	// fetched are the checksums of sumsDisk from firstSegment on.
	fetched      [][]byte
	sumsDisk     int
	firstSegment int64
}

func (u *update) Begin(id string, about backupstore.Description, disks []standby.Disk) (standby.Begun, error) {
	u.id = id
	a, err := u.l.call(u.ctx, "standby/begin", BeginRequest{u.guest, id, about.UUID, disks, int64(u.l.to.To.RPO(u.guest).Seconds())})
	return a.Begun, err
}

func (u *update) Sums(disk int, segment int64, into *cbt.Sums) error {
	u.compared[disk] = true
	sums, err := u.fetch(disk, segment)
	clear(into[copy(into[:], sums):])
	return err
}

// has reports whether the standby has a block already. A comparison yields all blocks whose checksums were not cached.
func (u *update) has(e *extent, block []byte) (bool, error) {
	if !u.compared[int(e.Disk)] {
		return false, nil
	}
	if e.Sum == (cbt.Sum{}) {
		e.Sum = cbt.SumOf(block)
	}
	sums, err := u.fetch(int(e.Disk), e.Offset/cbt.SegmentBytes)
	var theirs cbt.Sum
	copy(theirs[:], sums[min(int(e.Offset%cbt.SegmentBytes/cbt.BlockBytes)*cbt.SumBytes, len(sums)):])
	return theirs == e.Sum, err
}

// fetch returns the checksums of a segment, without the zeros at their end.
func (u *update) fetch(disk int, segment int64) ([]byte, error) {
	if i := segment - u.firstSegment; disk != u.sumsDisk || i < 0 || i >= int64(len(u.fetched)) {
		count := min(maxSegments, 2*u.l.chunk()/len(cbt.Sums{})+1)
		a, err := u.l.call(u.ctx, "standby/sums", SumsRequest{u.guest, u.id, disk, segment, count})
		if err != nil {
			return nil, err
		}
		if len(a.Sums) == 0 {
			return nil, errors.New("the other site has sent no checksums")
		}
		u.fetched, u.sumsDisk, u.firstSegment = a.Sums, disk, segment
	}
	return u.fetched[segment-u.firstSegment], nil
}

func (u *update) Data(disk int, data []byte, offset int64, sums []cbt.Sum) error {
	for block := range slices.Chunk(data, cbt.BlockBytes) {
		e := extent{Disk: uint32(disk), Offset: offset, Bytes: int64(len(block))}
		if len(sums) > 0 {
			e.Sum, sums = sums[0], sums[1:]
		}
		has, err := u.has(&e, block)
		if err == nil && !has {
			err = u.add(e, block)
		}
		if err != nil {
			return err
		}
		offset += cbt.BlockBytes
	}
	return nil
}

func (u *update) Zeros(disk int, offset, n int64) error {
	return u.add(extent{Disk: uint32(disk), Zeros: 1, Offset: offset, Bytes: n}, nil)
}

func (u *update) add(e extent, data []byte) error {
	if u.used+extentBytes+len(data) > maxBatchBytes || u.used >= u.l.chunk() {
		if err := u.flush(); err != nil {
			return err
		}
	}
	if u.batch == nil {
		u.batch = buffers.Get().(*[MaxChunkBytes]byte)
	}
	u.used = len(appendExtent(u.batch[:u.used], e, data))
	return nil
}

// flush sends the batch as soon as a slot is free, without waiting for the response.
func (u *update) flush() error {
	if u.used == 0 {
		return context.Cause(u.ctx)
	}
	if err := acquire(u.ctx, u.l.slots); err != nil {
		return err
	}
	batch, used := u.batch, u.used
	u.batch, u.used = nil, 0
	u.requests.Go(func() {
		defer func() { <-u.l.slots }()
		compressed := buffers.Get().(*[MaxChunkBytes]byte)
		body := encodeBatch(batch[:used], compressed[:0])
		u.l.pace(u.ctx, len(body))
		if _, err := u.l.postData(u.ctx, fmt.Sprintf("standby/blocks/%s/%s", u.guest, u.id), body); err != nil {
			u.fail(err)
		} else { // after an error the HTTP client may still be reading them
			buffers.Put(batch)
			buffers.Put(compressed)
		}
	})
	return nil
}

func (u *update) Commit(about backupstore.Description) error {
	err := u.flush()
	if u.requests.Wait(); err != nil || u.ctx.Err() != nil {
		return cmp.Or(context.Cause(u.ctx), err)
	}
	a, err := u.l.call(u.ctx, "standby/commit", CommitRequest{u.guest, u.id, about})
	if err == nil {
		u.l.withContact(u.l.to, func(c *contact) { c.committed(u.guest, a.Standby) })
	}
	return err
}
