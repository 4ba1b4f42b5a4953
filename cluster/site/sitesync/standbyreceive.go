package sitesync

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/hostinfo"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/cbt"
)

// sumsTime is how long a SumsRequest may read further segments.
const sumsTime = 2 * time.Second

var errNotParked = errors.New("it was deleted or replaced there, so it can't be sent back: remove the site at both ends, and set up that one as a new recovery site")

// errBusy is answered with Answer.Busy.
var errBusy = errors.New("busy")

// standbyState is the receiver's state of one standby. Sites.mu guards it.
type standbyState struct {
	site.Standby
	// changing is true during a request that may take long, so that retries don't pile up behind a hung disk.
	changing bool
	// preparing is true until prepareParked has succeeded.
	preparing bool
	// checked is when Problem was determined, and spec the hash of the description at that time.
	checked time.Time
	spec    string
}

// withStandby calls do with Sites.mu held.
func (s *Sites) withStandby(t *site.Site, guest string, do func(*standbyState)) {
	d := s.receiver(t.Name)
	s.mu.Lock()
	defer s.mu.Unlock()
	if d.standbys[guest] == nil {
		d.standbys[guest] = new(standbyState)
	}
	do(d.standbys[guest])
}

// setPoint records the content of a standby. It keeps a later time that the sender has confirmed.
func (st *standbyState) setPoint(p standby.Point) {
	if about := p.Description; st.ID != p.ID {
		st.ID, st.Time, st.Cluster, st.Index, st.Term = p.ID, about.Time, about.Cluster, about.Index, raftstate.Term(about.Term)
		if st.Stopped = about.GuestState == hostinfo.WasStopped; st.Time.After(p.Arrived) {
			st.Time = p.Arrived
		}
	}
}

// onStandby answers a request about a guest's standby, and records why it has failed.
func (s *Sites) onStandby(t *site.Site, guest string, do func(*standby.Guest) (Answer, error)) Answer {
	if a := Greet(t); a.Refused != "" {
		return a
	}
	if err := s.admitStandby(t, guest); err != nil {
		return refused(err)
	}
	var a Answer
	g, err := s.deps.Standbys.Guest(t.Name, guest)
	if err == nil {
		a, err = do(g)
	}
	switch {
	case errors.Is(err, errBusy):
		return Answer{Busy: true}
	case err == nil:
		return a
	case !errors.Is(err, standby.ErrSuperseded):
		s.withStandby(t, guest, func(st *standbyState) { st.Error, st.Bytes = textfmt.Short(err.Error(), maxErrorLength), 0 })
	}
	return refused(err)
}

func (s *Sites) admitStandby(t *site.Site, guest string) error {
	if !t.From.Standby {
		return errors.New("it keeps no standby disks: enable them there with `pollux site accept --standby`")
	}
	d := s.receiver(t.Name)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(d.standbys) >= site.MaxGuests && d.standbys[guest] == nil {
		return fmt.Errorf("the site has reached the limit of %d guests with standby disks here", site.MaxGuests)
	}
	return names.Guest(guest)
}

// exclusively returns errBusy while another such call for the guest is in progress.
func (s *Sites) exclusively(t *site.Site, guest string, do func() error) error {
	var busy bool
	if s.withStandby(t, guest, func(st *standbyState) { busy, st.changing = st.changing, true }); busy {
		return errBusy
	}
	defer s.withStandby(t, guest, func(st *standbyState) { st.changing = false })
	return do()
}

// BeginStandby begins an update of a standby.
func (s *Sites) BeginStandby(ctx context.Context, t *site.Site, q BeginRequest) Answer {
	return s.onStandby(t, q.Guest, func(g *standby.Guest) (a Answer, err error) {
		local, exists := s.deps.Node.Guest(q.Guest)
		parked := exists && s.isParked(t, &local, q.UUID)
		switch r := s.record(t, q.Guest); {
		case exists && (!r.Taken.IsZero() || r.Arriving != nil):
			return a, errors.New("the guest has failed over to that site")
		case !t.Retains() && !parked:
			return a, errNotParked
		case !raftstate.ValidGuestName(q.ID):
			return a, errors.New("the update has an invalid ID")
		}
		if err := s.update(ctx, t, q.Guest, func(r *site.Record) { r.HasStandby, r.Taken = true, time.Time{} }); err != nil {
			return a, err
		}
		u := standby.Update{ID: q.ID, Disks: q.Disks, Create: func(path string, d standby.Disk) error {
			return disks.EnsureFile(s.deps.Config, path, q.Guest, d.Name, d.Storage)
		}}
		own := map[string]string{}
		for i := range u.Disks {
			d := &u.Disks[i]
			if d.Storage = t.From.StorageFor(d.Storage, s.hasStorage); !disks.Shareable(d.Name) {
				d.Storage = ""
			}
			for k, disk := range local.Spec.AllDisks() {
				if parked && disks.Name(local.Spec, k) == d.Name {
					d.Storage, own[d.Name] = disk.Storage, disks.Path(s.deps.Config.GuestDir(q.Guest), local.Spec, k)
				}
			}
		}
		u.Seed = func(d standby.Disk) standby.Seed { return s.standbySeed(t, q.Guest, d.Name, own[d.Name]) }
		err = s.exclusively(t, q.Guest, func() (err error) { a.Begun, err = g.Begin(u); return err })
		p, _ := g.Point()
		s.withStandby(t, q.Guest, func(st *standbyState) { st.setPoint(p); st.Bytes, st.RPOSeconds = 0, q.RPOSeconds })
		return a, err
	})
}

// standbySeed returns the most promising local data for a new standby disk. own is the file of the guest's copy here, or "".
func (s *Sites) standbySeed(t *site.Site, guest, disk, own string) standby.Seed {
	if own == "" && t.From.ReuseDisks {
		own = disks.Deleted(s.deps.Config, guest)[disk]
	}
	if seed := standby.FileSeed(own); seed != nil || !t.Retains() {
		return seed
	}
	if s.record(t, guest).Time.IsZero() && t.From.ReuseBackups == "" {
		return nil
	}
	for _, dir := range []string{filepath.Join(directory(t), guest), t.From.ReuseBackups} {
		if open := s.backupSeeds(dir, guest)[disk]; open != nil {
			return open
		}
	}
	return nil
}

// StandbySums answers a SumsRequest. It omits the zeros at the end of each segment.
func (s *Sites) StandbySums(_ context.Context, t *site.Site, q SumsRequest) Answer {
	return s.onStandby(t, q.Guest, func(g *standby.Guest) (a Answer, err error) {
		err = s.exclusively(t, q.Guest, func() error {
			sums, began := new(cbt.Sums), time.Now()
			for i := range int64(min(max(q.Count, 1), maxSegments)) {
				switch err := g.Sums(q.ID, q.Disk, q.Segment+i, sums); {
				case i > 0 && errors.Is(err, standby.ErrNoSegment):
					return nil
				case err != nil:
					return err
				}
				if a.Sums = append(a.Sums, slices.Clone(bytes.TrimRight(sums[:], "\x00"))); time.Since(began) > sumsTime {
					break
				}
			}
			return nil
		})
		return a, err
	})
}

// PutBlocks stores a batch of an update.
func (s *Sites) PutBlocks(t *site.Site, guest, id string, from io.Reader) Answer {
	buf := buffers.Get().(*[MaxChunkBytes]byte)
	defer buffers.Put(buf)
	batch := bytes.NewBuffer(buf[:0])
	if _, err := batch.ReadFrom(from); err != nil {
		return refused(fmt.Errorf("the blocks have not arrived in time: %w", err))
	}
	return s.onStandby(t, guest, func(g *standby.Guest) (Answer, error) {
		checked := -1
		return Answer{}, eachExtent(batch.Bytes(), func(e extent, data []byte) error {
			if data == nil {
				return g.Zero(id, int(e.Disk), e.Offset, e.Bytes)
			}
			var toMerge int64 // which needs its space once more
			s.withStandby(t, guest, func(st *standbyState) {
				if st.Bytes += e.Bytes; st.ID != "" {
					toMerge = st.Bytes
				}
			})
			if used := s.receiver(t.Name).standbyBytes.Add(e.Bytes); t.Retains() && used > t.From.QuotaBytes {
				return fmt.Errorf("the site's standby disks have reached its quota of %s: raise the quota on %s", admission.Size(uint64(t.From.QuotaBytes)), t.From.Host)
			}
			if checked != int(e.Disk) {
				checked = int(e.Disk)
				budget, err := g.Space(id, checked)
				if err = cmp.Or(err, budget.CheckFits(uint64(toMerge+MaxChunkBytes))); err != nil {
					return err
				}
			}
			return g.Write(id, int(e.Disk), data, e.Offset, e.Sum)
		})
	})
}

// CommitStandby completes an update, even if the sender stops waiting.
func (s *Sites) CommitStandby(_ context.Context, t *site.Site, q CommitRequest) Answer {
	return s.onStandby(t, q.Guest, func(g *standby.Guest) (a Answer, err error) {
		if err := checkDescription(q.Description); err != nil {
			return a, err
		}
		err = s.exclusively(t, q.Guest, func() error { return g.Commit(q.ID, q.Description, time.Now().UTC()) })
		p, _ := g.Point()
		s.withStandby(t, q.Guest, func(st *standbyState) {
			if st.setPoint(p); err == nil {
				st.Bytes, st.Error = 0, ""
				a.Standby = st.Standby
			}
		})
		return a, err
	})
}

// checkDescription limits what is kept in memory and sent in every report. The failover validates the spec.
func checkDescription(d backupstore.Description) error {
	if d.Time.IsZero() || len(d.Cluster) > 64 || strings.ContainsFunc(d.Cluster, func(r rune) bool { return r < ' ' }) {
		return errors.New("the update has an invalid description")
	}
	return nil
}
