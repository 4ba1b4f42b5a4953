package sitesync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/restorepoint"
	"github.com/pollux-ha/pollux/cluster/placement/admission"
	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/cluster/site/standby"
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/space"
)

const (
	// lockTimeout is how long a request waits for other work on its site's files, before the sender is told to retry.
	lockTimeout = 5 * time.Second
	// inspectWait is how long an offer waits for the inspection of its guest's transfer.
	inspectWait = 250 * time.Millisecond
	// reservationTimeout is how long an idle transfer keeps its share of the quota.
	reservationTimeout = 5 * time.Minute
	sweepInterval      = 10 * time.Minute
)

// Answer is the receiver's response to an offered backup, or to its data.
type Answer struct {
	Busy bool `json:"busy,omitempty"` // offer it again
	// Has and Have are those of a backupstore.Transfer, and Newest is the time of the guest's newest complete copy.
	Has    int       `json:"has,omitempty"`
	Have   []int64   `json:"have,omitempty"`
	Newest time.Time `json:"newest,omitzero"`
	// Seeded is true if the receiver may have parts of the images, and so wants deltas. Made and Lacks are the result
	// of applying one (backupstore.Delta).
	Seeded bool   `json:"seeded,omitempty"`
	Made   int64  `json:"made,omitempty"`
	Lacks  []bool `json:"lacks,omitempty"`
	// Parallel is true if the receiver puts the parts of an image in order.
	Parallel bool `json:"parallel,omitempty"`
	// Encrypts is true if the receiver stores copies encrypted.
	Encrypts bool `json:"encrypts,omitempty"`
	// Versions has the site.Version of each guest of a Greeting, and Points are those that its List asks for.
	Versions map[string]string    `json:"versions,omitempty"`
	Points   []restorepoint.Point `json:"points,omitempty"`
	// Refused is the reason for a refusal. If Damaged is set, sending that backup again is pointless.
	Refused string `json:"refused,omitempty"`
	Damaged bool   `json:"damaged,omitempty"`
	site.Claim
	Report site.Report `json:"report,omitzero"`
	// LostSince has, for each guest that has failed over, the time of its copy.
	LostSince map[string]time.Time `json:"lost_since,omitempty"`
	// Begun answers a BeginRequest, Sums a SumsRequest, and Standby a CommitRequest.
	Begun   standby.Begun `json:"begun,omitzero"`
	Sums    [][]byte      `json:"sums,omitempty"`
	Standby site.Standby  `json:"standby,omitzero"`
	// Waiting is what must be finished before a move can begin.
	Waiting string `json:"waiting,omitempty"`
}

// receiver is this host's state for the copies from one site. sem guards the site's files and the fields below it.
type receiver struct {
	lastContact time.Time              // when the site last authenticated; guarded by Sites.mu
	intents     map[string]site.Intent // from its last heartbeat; guarded by Sites.mu
	confirmed   map[string]time.Time   // site.Report.Confirmed; guarded by Sites.mu
	standbys    map[string]*standbyState

	standbyBytes atomic.Int64
	loaded       atomic.Bool // standbys has what an earlier daemon has left
	recheck      atomic.Bool // whether the guests could start
	adopting     sync.Mutex  // held in adoptHardware
	finishing    sync.Map    // names of the guests in finishArrival

	moving sync.Mutex // held while a MoveRequest is answered, and guards the IDs
	// refusedMove must never be accepted. doubtfulMove must never be refused, because its acceptance may be committed.
	refusedMove, doubtfulMove string

	// inspections has, by guest, a channel that is closed when its transfer has been inspected. An inspection does not
	// hold sem.
	inspections sync.Map
	unpruned    sync.Map    // names of the guests whose retention is due
	stale       atomic.Bool // a sweep is due early

	sem      chan struct{}
	used     int64                // bytes
	swept    time.Time            //
	expected map[string]*incoming // by guest
	failed   map[string]error     // an inspection's error, until the sender has received it
}

// incoming is a transfer whose data is expected.
type incoming struct {
	*backupstore.Transfer
	seeds  map[string][]seed // by the checksums of its images
	active time.Time         // of the last request
	// advanced is closed and replaced when data has been appended.
	advanced chan struct{}
}

func (s *Sites) receiver(name string) *receiver {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.receivers[name] == nil {
		s.receivers[name] = &receiver{
			sem: make(chan struct{}, 1), expected: map[string]*incoming{}, failed: map[string]error{},
			confirmed: map[string]time.Time{}, standbys: map[string]*standbyState{},
		}
	}
	return s.receivers[name]
}

func (d *receiver) lock(ctx context.Context) bool {
	select {
	case d.sem <- struct{}{}:
		return true
	case <-ctx.Done():
	case <-time.After(lockTimeout):
	}
	return false
}

func (d *receiver) unlock() { <-d.sem }

// Authenticate returns the site that a token belongs to, if this host receives its copies.
func (s *Sites) Authenticate(token string) (*site.Site, bool) {
	c, err := parseCredential(token)
	if err != nil {
		return nil, false
	}
	t, err := s.Find(c.site)
	if err != nil || t.From == nil || t.From.Host != s.deps.Config.Name {
		return nil, false
	}
	// After a site failover Greet refuses every request, so a revoked token learns of the failover and nothing else.
	if !matches(token, t.Secret) && (t.TakenOver.IsZero() || !matches(token, t.RevokedSecret)) {
		return nil, false
	}
	d := s.receiver(t.Name)
	s.mu.Lock()
	defer s.mu.Unlock()
	d.lastContact = time.Now()
	return &t, true
}

// directory returns the directory that has a subdirectory for each guest of a site. Only Accept creates it, so it is
// missing if a file server is not mounted.
func directory(t *site.Site) string { return filepath.Join(t.From.Directory, t.Name) }

func (s *Sites) openTarget(path string) (fsproxy.Target, error) {
	return s.deps.Config.OpenTarget(s.deps.Tasks.Context(), path)
}

// ensureDir creates a directory durably, unless the name exists.
func ensureDir(parent fsproxy.Dir, name string) error {
	if err := parent.Mkdir(name, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return fsproxy.SyncDir(parent, ".")
}

func (s *Sites) makeDirectory(t *site.Site) error {
	dir, err := s.openTarget(t.From.Directory)
	if err != nil {
		return err
	}
	return cmp.Or(ensureDir(dir, t.Name), dir.Close(), s.checkDirectory(directory(t), false))
}

// inDirectory calls do with a site's directory, and the guests that have a subdirectory there.
func (s *Sites) inDirectory(t *site.Site, do func(dir fsproxy.Dir, guests []string) error) error {
	dir, err := s.openTarget(directory(t))
	if err != nil {
		return fmt.Errorf("open the directory of the copies on %s: %w", t.From.Host, err)
	}
	defer dir.Close()
	entries, err := fs.ReadDir(dir.FS(), ".")
	if err != nil {
		return err
	}
	var guests []string
	for _, e := range entries {
		if e.IsDir() && names.Guest(e.Name()) == nil {
			guests = append(guests, e.Name())
		}
	}
	return do(dir, guests)
}

// inFolders calls do with the copies of a guest, whose name must have been validated.
func (s *Sites) inFolders(t *site.Site, guest string, do func(backupstore.Folders) error) error {
	dir, err := s.openTarget(filepath.Join(directory(t), guest))
	if err != nil {
		return fmt.Errorf("open the directory of the copies on %s: %w", t.From.Host, err)
	}
	defer dir.Close()
	err = do(backupstore.Folders{Dir: dir, Keys: s.deps.Keyring.Keys(), Owner: backupstore.Owner{Cluster: "site " + t.Name, Guest: guest}})
	return cmp.Or(dir.Err(), err)
}

// inTransfer is inFolders for the steps of a transfer.
func (s *Sites) inTransfer(t *site.Site, guest string, do func(backupstore.Folders) error) error {
	return s.inStaging(t, guest, func(staging fsproxy.Dir) error {
		return s.inFolders(t, guest, func(f backupstore.Folders) error { f.Staging = staging; return do(f) })
	})
}

// refused converts an error to an Answer.
func refused(err error) Answer {
	if err == nil {
		return Answer{}
	}
	return Answer{Refused: textfmt.Short(err.Error(), maxErrorLength), Damaged: errors.Is(err, backupstore.ErrDamaged) || errors.Is(err, backupstore.ErrMismatch) || errors.Is(err, backupstore.ErrLocked)}
}

// Greet returns a refusal if a site may not upload copies.
func Greet(t *site.Site) Answer {
	if t.TakenOver.IsZero() {
		return Answer{}
	}
	a := Answer{Claim: site.Claim{TakenOver: true, TakenOverAt: t.TakenOver}}
	if a.Refused = a.Reason(); t.Secret == "" {
		a.Refused += "; the token was revoked or replaced"
	}
	return a
}

// Offer responds with how much of a backup has been received. Once all of it has, it is inspected, and the response to
// a later offer carries the result.
func (s *Sites) Offer(ctx context.Context, t *site.Site, p backupstore.Manifest) Answer {
	if a := Greet(t); a.Refused != "" {
		return a
	}
	if !t.Retains() {
		return refused(errors.New("a return link carries only standby disks"))
	}
	if err := p.Check(); err != nil {
		return refused(err)
	}
	d := s.receiver(t.Name)
	if done, inspecting := d.inspections.Load(p.Guest); inspecting {
		select {
		case <-done.(chan struct{}):
		case <-time.After(inspectWait):
		}
	}
	if !d.lock(ctx) {
		return Answer{Busy: true}
	}
	defer d.unlock()
	if _, inspecting := d.inspections.Load(p.Guest); inspecting {
		return Answer{Busy: true}
	}
	next, err := s.expect(ctx, t, d, p)
	if err == nil && p.Number == next.Has+1 && next.Missing() == 0 {
		done := make(chan struct{})
		d.inspections.Store(p.Guest, done)
		s.deps.Tasks.Go(func() { // it continues if the connection breaks, and may take hours
			defer close(done)
			defer d.inspections.Delete(p.Guest)
			s.admit(s.deps.Tasks.Context(), t, d, next)
		})
		return Answer{Busy: true}
	}
	if err == nil && p.Number <= next.Has { // the cluster may not have recorded it yet
		err = s.publish(ctx, t, p.Guest)
		s.deps.Catalog.Publish(ctx, p.Guest, filepath.Join(directory(t), p.Guest))
	} else if refused(err).Damaged { // `pollux disk check` may have found it, unknown to the catalog
		s.deps.Catalog.Refresh(p.Guest)
	}
	if err != nil {
		s.recordRefusal(ctx, t, p.Guest, err)
		return refused(err)
	}
	seeded := d.expected[p.Guest] != nil && len(d.expected[p.Guest].seeds) > 0
	return Answer{Has: next.Has, Have: slices.Clone(next.Have), Newest: s.record(t, p.Guest).Time, Seeded: seeded, Parallel: true, Encrypts: s.deps.Keyring.Keys().Enabled()}
}

// recordRefusal shows the operators of this site why a copy does not arrive.
func (s *Sites) recordRefusal(ctx context.Context, t *site.Site, guest string, why error) {
	text := textfmt.Short(why.Error(), maxErrorLength)
	if known := s.recorded(t); ctx.Err() != nil || len(known) >= site.MaxGuests && !slices.Contains(known, guest) {
		return
	}
	err := s.update(ctx, t, guest, func(r *site.Record) {
		if r.Error == "" { // keep the first reason, so that a sender can't flood the logs
			r.Error = text
			s.note(t, guest, "refused", map[string]any{"error": text})
		}
	})
	if err != nil {
		s.deps.Log.Info("a refused site copy could not be recorded", zap.Error(err))
	}
}

// expect prepares to receive the data of a backup.
func (s *Sites) expect(ctx context.Context, t *site.Site, d *receiver, p backupstore.Manifest) (next *backupstore.Transfer, err error) {
	delete(d.expected, p.Guest)
	if err := d.failed[p.Guest]; err != nil {
		delete(d.failed, p.Guest)
		return nil, err
	}
	err = s.inDirectory(t, func(dir fsproxy.Dir, guests []string) error {
		staged, _ := s.staged(t)
		if guests = slices.Compact(slices.Sorted(slices.Values(append(staged, guests...)))); len(guests) >= site.MaxGuests && !slices.Contains(guests, p.Guest) {
			return fmt.Errorf("the site has reached the limit of %d guests with copies here", len(guests))
		}
		if err := ensureDir(dir, p.Guest); err != nil {
			return err
		}
		if err := s.inTransfer(t, p.Guest, func(f backupstore.Folders) (err error) { next, err = f.Expect(ctx, p); return err }); err != nil {
			return err
		}
		_, inTransit := s.staged(t)
		d.used, err = usage(dir)
		d.used += inTransit
		return err
	})
	if err == nil && p.Number == next.Has+1 && s.deps.Keyring.Keys().Enabled() {
		err = s.spoolFits(t, next)
	}
	if err == nil && next.Missing() > 0 {
		if err = s.checkQuota(t, d, next.Missing()+d.reserved()); err == nil {
			d.expected[p.Guest] = &incoming{next, s.seeds(t, p), time.Now(), make(chan struct{})}
		}
	}
	return next, err
}

// spoolFits checks the disk space for an encrypted transfer, in which one image at a time briefly exists twice.
func (s *Sites) spoolFits(t *site.Site, next *backupstore.Transfer) error {
	largest := slices.MaxFunc(next.Images, func(a, b backupstore.ManifestImage) int { return cmp.Compare(a.Bytes, b.Bytes) })
	return s.checkSpace(t, next.Missing()+largest.Bytes)
}

// reserved returns the space that the transfers in progress still need. Without the reservation they could fill the
// quota together, and none would finish.
func (d *receiver) reserved() (bytes int64) {
	for _, next := range d.expected {
		if time.Since(next.active) < reservationTimeout {
			bytes += next.Missing()
		}
	}
	return bytes
}

// usage returns the size of all files in a directory.
func usage(dir fsproxy.Dir) (bytes int64, err error) {
	err = fs.WalkDir(dir.FS(), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		info, err := dir.Lstat(name)
		if err == nil {
			bytes += info.Size()
		} else if errors.Is(err, fs.ErrNotExist) { // removed by a concurrent inspection
			return nil
		}
		return err
	})
	return bytes, err
}

// checkQuota returns an error if more bytes would exceed the quota or the free space.
func (s *Sites) checkQuota(t *site.Site, d *receiver, bytes int64) error {
	if bytes > t.From.QuotaBytes-d.used {
		return fmt.Errorf("the site's copies use %s of its quota of %s, and %s more are needed: raise the quota on %s, or shorten the retention",
			admission.Size(uint64(d.used)), admission.Size(uint64(t.From.QuotaBytes)), admission.Size(uint64(bytes)), t.From.Host)
	}
	return s.checkSpace(t, bytes)
}

func (s *Sites) checkSpace(t *site.Site, bytes int64) error {
	if isStaged(t) {
		budget, err := space.Of(s.deps.Config.StateDir)
		return cmp.Or(err, budget.CheckFits(uint64(bytes)))
	}
	budget := space.Budget{Path: directory(t)}
	dir, err := s.openTarget(budget.Path)
	if err == nil {
		defer dir.Close()
		budget.FreeBytes, budget.TotalBytes, err = dir.Space()
	}
	if err != nil {
		return fmt.Errorf("check the free space in %s: %w", budget.Path, err)
	}
	return budget.CheckFits(uint64(bytes))
}

// Put stores bytes of an offered image. If earlier ones are missing, it waits for their requests.
func (s *Sites) Put(ctx context.Context, t *site.Site, guest, sum string, at int64, data []byte) Answer {
	for {
		var advanced chan struct{}
		a := s.put(ctx, t, guest, func(d *receiver, next *incoming) (Answer, error) {
			if next.IsAhead(sum, at) {
				advanced = next.advanced
				return Answer{Busy: true}, nil
			}
			return Answer{}, s.append(t, d, next, sum, at, data)
		})
		if advanced == nil {
			return a
		}
		select {
		case <-advanced:
		case <-time.After(lockTimeout):
			return a
		}
	}
}

// PutDelta applies a delta for the next bytes of an offered image.
func (s *Sites) PutDelta(ctx context.Context, t *site.Site, guest, sum string, at int64, delta []byte) Answer {
	r, err := backupstore.DecodeDelta(delta)
	if err != nil {
		return refused(err)
	}
	return s.put(ctx, t, guest, func(d *receiver, next *incoming) (Answer, error) {
		data, lacks := applyDelta(r, at, next.seeds[sum])
		if len(data) == 0 {
			return Answer{Lacks: lacks}, nil
		}
		return Answer{Made: int64(len(data)), Lacks: lacks}, s.append(t, d, next, sum, at, data)
	})
}

// put calls do with a guest's transfer, holding the receiver's lock.
func (s *Sites) put(ctx context.Context, t *site.Site, guest string, do func(*receiver, *incoming) (Answer, error)) Answer {
	if a := Greet(t); a.Refused != "" {
		return a
	}
	d := s.receiver(t.Name)
	if !d.lock(ctx) {
		return Answer{Busy: true}
	}
	defer d.unlock()
	next := d.expected[guest]
	if next == nil { // as after a restart of this daemon
		return Answer{Busy: true}
	}
	next.active = time.Now()
	a, err := do(d, next)
	if err != nil {
		delete(d.expected, guest) // the next offer checks the files again
		close(next.advanced)
		return refused(err)
	}
	return a
}

// append adds bytes to an image, if the site has space for them.
func (s *Sites) append(t *site.Site, d *receiver, next *incoming, sum string, at int64, data []byte) error {
	if err := s.checkQuota(t, d, int64(len(data))); err != nil {
		return err
	}
	add := func(f backupstore.Folders) error { return f.Append(next.Transfer, sum, at, data) }
	err := s.inStaging(t, next.Guest, func(staging fsproxy.Dir) error {
		if staging == nil {
			return s.inFolders(t, next.Guest, add)
		}
		return add(backupstore.Folders{Staging: staging, Keys: s.deps.Keyring.Keys()})
	})
	if err == nil {
		d.used += int64(len(data))
		close(next.advanced)
		next.advanced = make(chan struct{})
	}
	return err
}

// admit inspects a transfer, and stores it as a copy if it is good.
func (s *Sites) admit(ctx context.Context, t *site.Site, d *receiver, next *backupstore.Transfer) {
	lock := time.Duration(t.From.LockSeconds) * time.Second
	_, err := taskgroup.UnlessHung(ctx, func() (any, error) {
		return nil, s.inTransfer(t, next.Guest, func(f backupstore.Folders) error {
			if err := f.Inspect(ctx, next); err != nil || !isStaged(t) || !s.isCurrent(t) {
				return err
			}
			return f.Admit(ctx, next, lock) // an upload takes long, and must not hold up the other guests
		})
	})
	for !d.lock(ctx) {
		if ctx.Err() != nil {
			return
		}
	}
	defer d.unlock()
	if d.failed[next.Guest] = err; err != nil || !s.isCurrent(t) { // the next offer returns the error
		return
	}
	_, d.failed[next.Guest] = taskgroup.UnlessHung(ctx, func() (any, error) {
		return nil, s.inTransfer(t, next.Guest, func(f backupstore.Folders) error {
			if err := f.Admit(ctx, next, 0); err != nil {
				return err
			}
			s.note(t, next.Guest, "arrived", map[string]any{"number": next.Number})
			return s.update(ctx, t, next.Guest, func(r *site.Record) { r.Error, r.Deleted = "", time.Time{} })
		})
	})
}

// publish records a guest's newest copy in the cluster, and schedules the retention.
func (s *Sites) publish(ctx context.Context, t *site.Site, guest string) error {
	return s.inFolders(t, guest, func(f backupstore.Folders) error {
		held, err := f.Held(ctx)
		if err != nil {
			return err
		}
		newest, _ := site.Select(held, time.Time{})
		if err := s.update(ctx, t, guest, func(r *site.Record) {
			r.Time = newest.Time
			r.SetIntent(s.reportedIntent(t, guest), time.Now().UTC())
		}); err != nil {
			return fmt.Errorf("record the site copy: %w", err)
		}
		s.receiver(t.Name).unpruned.Store(guest, nil)
		return nil
	})
}

// sweep updates a site's records from the files on disk, even if nothing arrives.
func (s *Sites) sweep(ctx context.Context, t *site.Site) {
	d := s.receiver(t.Name)
	if t.From.Host != s.deps.Config.Name || !d.lock(ctx) {
		return
	}
	defer d.unlock()
	if !d.stale.Swap(false) && time.Since(d.swept) < sweepInterval {
		return
	}
	d.swept = time.Now()
	err := s.inDirectory(t, func(_ fsproxy.Dir, guests []string) (err error) {
		for _, guest := range guests {
			err = cmp.Or(err, s.publish(ctx, t, guest))
		}
		for _, guest := range s.recorded(t) {
			if r := s.record(t, guest); !slices.Contains(guests, guest) && !r.HasStandby && r.Taken.IsZero() && r.Arriving == nil {
				err = cmp.Or(err, s.forget(ctx, t, guest))
			}
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		s.note(t, "", "failed", map[string]any{"error": err.Error()})
	}
}
