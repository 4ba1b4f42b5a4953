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
	"github.com/pollux-ha/pollux/internal/names"
	"github.com/pollux-ha/pollux/internal/taskgroup"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/space"
)

const (
	// turnTime is how long a request waits for what is being done with its site's files, before it is told to ask again.
	turnTime = 5 * time.Second
	// inspectWait is how long an offer waits for the inspection of its guest's delivery.
	inspectWait = 250 * time.Millisecond
	// reserveTime is how long an idle delivery keeps its share of the quota.
	reserveTime = 5 * time.Minute
	sweepEvery  = 10 * time.Minute
)

// Answer is the receiver's to a parcel that is offered, or to bytes of it.
type Answer struct {
	Busy bool `json:"busy,omitempty"` // offer it again
	// Has and Have are those of a backupstore.Delivery, and Newest is the moment of the guest's newest whole copy.
	Has    int       `json:"has,omitempty"`
	Have   []int64   `json:"have,omitempty"`
	Newest time.Time `json:"newest,omitzero"`
	// Seeded says that parts of the images may be here, so that they are wanted as recipes. Made and Lacks are what has come of one (backupstore.Recipe).
	Seeded bool   `json:"seeded,omitempty"`
	Made   int64  `json:"made,omitempty"`
	Lacks  []bool `json:"lacks,omitempty"`
	// Encrypts says that the receiver stores copies encrypted.
	Encrypts bool `json:"encrypts,omitempty"`
	// Versions has the site.Version of each guest of a Greeting, and Points are those that its List asks for.
	Versions map[string]string    `json:"versions,omitempty"`
	Points   []restorepoint.Point `json:"points,omitempty"`
	// Refused says why not. With Damaged it is of no use to send that backup again.
	Refused   string `json:"refused,omitempty"`
	Damaged   bool   `json:"damaged,omitempty"`
	TakenOver bool   `json:"taken_over,omitempty"`
}

// depot is where this host keeps the copies of a site. Whoever has the turn may use its files, and the fields below that.
type depot struct {
	heard   time.Time              // when the site last showed its token; guarded by Sites.mu
	intents map[string]site.Intent // of its last heartbeat; likewise
	// inspections has, by guest, a channel that is closed when its delivery has been inspected. An inspection does not hold the turn.
	inspections sync.Map
	unpruned    sync.Map    // names of the guests whose retention is due
	stale       atomic.Bool // a sweep is due early

	turn     chan struct{}
	used     int64                // bytes
	swept    time.Time            //
	expected map[string]*delivery // by guest
	failed   map[string]error     // what an inspection has found, until the sender has heard it
}

// delivery is a parcel whose bytes are expected.
type delivery struct {
	*backupstore.Delivery
	seeds  map[string][]seed // by the sums of its images
	active time.Time         // of the last request
}

func (s *Sites) depot(name string) *depot {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.depots[name] == nil {
		s.depots[name] = &depot{turn: make(chan struct{}, 1), expected: map[string]*delivery{}, failed: map[string]error{}}
	}
	return s.depots[name]
}

func (d *depot) enter(ctx context.Context) bool {
	select {
	case d.turn <- struct{}{}:
		return true
	case <-ctx.Done():
	case <-time.After(turnTime):
	}
	return false
}

func (d *depot) leave() { <-d.turn }

// Depositor is the site that a token belongs to, if this host takes its copies.
func (s *Sites) Depositor(token string) (*site.Site, bool) {
	c, err := parseCredential(token)
	if err != nil {
		return nil, false
	}
	t, err := s.Find(c.site)
	if err != nil || t.From == nil || t.From.Host != s.p.Config.Name {
		return nil, false
	}
	// After a takeover Greet refuses every request, so a revoked token learns of the takeover and nothing else.
	if !matches(token, t.Secret) && (t.TakenOver.IsZero() || !matches(token, t.RevokedSecret)) {
		return nil, false
	}
	d := s.depot(t.Name)
	s.mu.Lock()
	defer s.mu.Unlock()
	d.heard = time.Now()
	return &t, true
}

// directory has a directory for each guest of a site. Only Accept makes it: where a file server is not mounted it is missing.
func directory(t *site.Site) string { return filepath.Join(t.From.Directory, t.Name) }

func (s *Sites) openTarget(path string) (*fsproxy.Remote, error) {
	return s.p.Config.OpenTarget(s.p.Tasks.Context(), path)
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
	return cmp.Or(ensureDir(dir, t.Name), dir.Close(), s.findsDirectory(directory(t)))
}

// inDirectory does something with a site's directory, and the guests that have one of their own there.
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

// inFolders does something with the copies of a guest, whose name was checked.
func (s *Sites) inFolders(t *site.Site, guest string, do func(backupstore.Folders) error) error {
	dir, err := s.openTarget(filepath.Join(directory(t), guest))
	if err != nil {
		return fmt.Errorf("open the directory of the copies on %s: %w", t.From.Host, err)
	}
	defer dir.Close()
	err = do(backupstore.Folders{Dir: dir, Keys: s.p.Keyring.Keys(), Owner: backupstore.Owner{Cluster: "site " + t.Name, Guest: guest}})
	return cmp.Or(dir.Err(), err)
}

// refused is the answer to what has failed.
func refused(err error) Answer {
	if err == nil {
		return Answer{}
	}
	return Answer{Refused: textfmt.Short(err.Error(), errorMax), Damaged: errors.Is(err, backupstore.ErrDamaged) || errors.Is(err, backupstore.ErrMismatch) || errors.Is(err, backupstore.ErrLocked)}
}

// Greet says whether a site may deposit copies.
func Greet(t *site.Site) Answer {
	if t.TakenOver.IsZero() {
		return Answer{}
	}
	why := "it took over this site's guests at " + t.TakenOver.Format(time.DateTime+" UTC") + ", and accepts no more copies"
	if t.Secret == "" {
		why += "; the token was revoked or replaced"
	}
	return Answer{TakenOver: true, Refused: why}
}

// Offer answers how much of a parcel is here. Once all is, it is inspected, and the answer to a later offer says what has come of that.
func (s *Sites) Offer(ctx context.Context, t *site.Site, p backupstore.Parcel) Answer {
	if a := Greet(t); a.Refused != "" {
		return a
	}
	if err := p.Check(); err != nil {
		return refused(err)
	}
	d := s.depot(t.Name)
	if done, inspecting := d.inspections.Load(p.Guest); inspecting {
		select {
		case <-done.(chan struct{}):
		case <-time.After(inspectWait):
		}
	}
	if !d.enter(ctx) {
		return Answer{Busy: true}
	}
	defer d.leave()
	if _, inspecting := d.inspections.Load(p.Guest); inspecting {
		return Answer{Busy: true}
	}
	next, err := s.expect(ctx, t, d, p)
	if err == nil && p.Number == next.Has+1 && next.Missing() == 0 {
		done := make(chan struct{})
		d.inspections.Store(p.Guest, done)
		s.p.Tasks.Begin(func() { // it goes on if the line breaks, and may take hours
			defer close(done)
			defer d.inspections.Delete(p.Guest)
			s.admit(s.p.Tasks.Context(), t, d, next)
		})
		return Answer{Busy: true}
	}
	if err == nil && p.Number <= next.Has { // the cluster may not have heard of it yet
		err = s.publish(ctx, t, p.Guest)
		s.p.Catalog.Publish(ctx, p.Guest, filepath.Join(directory(t), p.Guest))
	} else if refused(err).Damaged { // `pollux disk check` may have found it, unknown to the catalog
		s.p.Catalog.Refresh(p.Guest)
	}
	if err != nil {
		s.turnDown(ctx, t, p.Guest, err)
		return refused(err)
	}
	seeded := d.expected[p.Guest] != nil && len(d.expected[p.Guest].seeds) > 0
	return Answer{Has: next.Has, Have: slices.Clone(next.Have), Newest: s.record(t, p.Guest).Time, Seeded: seeded, Encrypts: s.p.Keyring.Keys().Enabled()}
}

// turnDown has people at this site see why a copy does not arrive.
func (s *Sites) turnDown(ctx context.Context, t *site.Site, guest string, why error) {
	text := textfmt.Short(why.Error(), errorMax)
	if known := s.recorded(t); ctx.Err() != nil || len(known) >= site.MaxGuests && !slices.Contains(known, guest) {
		return
	}
	err := s.update(ctx, t, guest, func(r *site.Record) {
		if r.Error == "" { // the first reason stands: a sender does not fill the logs with others
			r.Error = text
			s.note(t, guest, "refused", map[string]any{"error": text})
		}
	})
	if err != nil {
		s.p.Log.Info("a refused site copy could not be recorded", zap.Error(err))
	}
}

// expect prepares for the bytes of a parcel.
func (s *Sites) expect(ctx context.Context, t *site.Site, d *depot, p backupstore.Parcel) (next *backupstore.Delivery, err error) {
	delete(d.expected, p.Guest)
	if err := d.failed[p.Guest]; err != nil {
		delete(d.failed, p.Guest)
		return nil, err
	}
	err = s.inDirectory(t, func(dir fsproxy.Dir, guests []string) error {
		if len(guests) >= site.MaxGuests && !slices.Contains(guests, p.Guest) {
			return fmt.Errorf("the site has reached the limit of %d guests with copies here", len(guests))
		}
		if err := ensureDir(dir, p.Guest); err != nil {
			return err
		}
		if err := s.inFolders(t, p.Guest, func(f backupstore.Folders) (err error) { next, err = f.Expect(ctx, p); return err }); err != nil {
			return err
		}
		d.used, err = usage(dir)
		return err
	})
	if err == nil && p.Number == next.Has+1 && s.p.Keyring.Keys().Enabled() {
		err = s.spoolFits(t, next)
	}
	if err == nil && next.Missing() > 0 {
		if err = s.takes(t, d, next.Missing()+d.reserved()); err == nil {
			d.expected[p.Guest] = &delivery{next, s.seeds(t, p), time.Now()}
		}
	}
	return next, err
}

// spoolFits checks the disk space for an encrypted delivery, in which one image at a time briefly exists twice.
func (s *Sites) spoolFits(t *site.Site, next *backupstore.Delivery) error {
	largest := slices.MaxFunc(next.Images, func(a, b backupstore.Piece) int { return cmp.Compare(a.Bytes, b.Bytes) })
	return s.checkSpace(t, next.Missing()+largest.Bytes)
}

// reserved is what the deliveries in progress still need. Without it they could fill the quota together, and none would finish.
func (d *depot) reserved() (bytes int64) {
	for _, next := range d.expected {
		if time.Since(next.active) < reserveTime {
			bytes += next.Missing()
		}
	}
	return bytes
}

// usage is the size of all files in a directory.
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

// takes says why so many more bytes are too much.
func (s *Sites) takes(t *site.Site, d *depot, bytes int64) error {
	if bytes > t.From.QuotaBytes-d.used {
		return fmt.Errorf("the site's copies use %s of its quota of %s, and %s more are needed: raise the quota on %s, or shorten the retention",
			admission.Size(uint64(d.used)), admission.Size(uint64(t.From.QuotaBytes)), admission.Size(uint64(bytes)), t.From.Host)
	}
	return s.checkSpace(t, bytes)
}

func (s *Sites) checkSpace(t *site.Site, bytes int64) error {
	room := space.Budget{Path: directory(t)}
	dir, err := s.openTarget(room.Path)
	if err == nil {
		defer dir.Close()
		room.FreeBytes, room.TotalBytes, err = dir.Space()
	}
	if err != nil {
		return fmt.Errorf("check the free space in %s: %w", room.Path, err)
	}
	return room.Takes(uint64(bytes))
}

// Put takes the next bytes of an image that was offered.
func (s *Sites) Put(ctx context.Context, t *site.Site, guest, sum string, at int64, data []byte) Answer {
	return s.put(ctx, t, guest, func(d *depot, next *delivery) (Answer, error) { return Answer{}, s.append(t, d, next, sum, at, data) })
}

// Follow takes a recipe for the next bytes of an image that was offered.
func (s *Sites) Follow(ctx context.Context, t *site.Site, guest, sum string, at int64, recipe []byte) Answer {
	r, err := backupstore.DecodeRecipe(recipe)
	if err != nil {
		return refused(err)
	}
	return s.put(ctx, t, guest, func(d *depot, next *delivery) (Answer, error) {
		data, lacks := follow(r, at, next.seeds[sum])
		if len(data) == 0 {
			return Answer{Lacks: lacks}, nil
		}
		return Answer{Made: int64(len(data)), Lacks: lacks}, s.append(t, d, next, sum, at, data)
	})
}

// put does something with the delivery of a guest, when it is the request's turn.
func (s *Sites) put(ctx context.Context, t *site.Site, guest string, do func(*depot, *delivery) (Answer, error)) Answer {
	if a := Greet(t); a.Refused != "" {
		return a
	}
	d := s.depot(t.Name)
	if !d.enter(ctx) {
		return Answer{Busy: true}
	}
	defer d.leave()
	next := d.expected[guest]
	if next == nil { // as after a restart of this daemon
		return Answer{Busy: true}
	}
	next.active = time.Now()
	a, err := do(d, next)
	if err != nil {
		delete(d.expected, guest) // the next offer looks at the files again
		return refused(err)
	}
	return a
}

// append adds bytes to an image, if the site has room for them.
func (s *Sites) append(t *site.Site, d *depot, next *delivery, sum string, at int64, data []byte) error {
	if err := s.takes(t, d, int64(len(data))); err != nil {
		return err
	}
	err := s.inFolders(t, next.Guest, func(f backupstore.Folders) error { return f.Append(next.Delivery, sum, at, data) })
	if err == nil {
		d.used += int64(len(data))
	}
	return err
}

// admit inspects a delivery, and has it count.
func (s *Sites) admit(ctx context.Context, t *site.Site, d *depot, next *backupstore.Delivery) {
	_, err := taskgroup.UnlessHung(ctx, func() (any, error) {
		return nil, s.inFolders(t, next.Guest, func(f backupstore.Folders) error { return f.Inspect(ctx, next) })
	})
	for !d.enter(ctx) {
		if ctx.Err() != nil {
			return
		}
	}
	defer d.leave()
	if d.failed[next.Guest] = err; err != nil || !s.stands(t) { // the next offer hears why not
		return
	}
	_, d.failed[next.Guest] = taskgroup.UnlessHung(ctx, func() (any, error) {
		return nil, s.inFolders(t, next.Guest, func(f backupstore.Folders) error {
			if err := f.Admit(ctx, next); err != nil {
				return err
			}
			s.note(t, next.Guest, "arrived", map[string]any{"number": next.Number})
			return s.update(ctx, t, next.Guest, func(r *site.Record) { r.Error, r.Deleted = "", time.Time{} })
		})
	})
}

// publish has all members know a guest's newest copy, and schedules the retention.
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
		s.depot(t.Name).unpruned.Store(guest, nil)
		return nil
	})
}

// sweep has the records of a site say what is on the disk, also where nothing arrives.
func (s *Sites) sweep(ctx context.Context, t *site.Site) {
	d := s.depot(t.Name)
	if t.From.Host != s.p.Config.Name || !d.enter(ctx) {
		return
	}
	defer d.leave()
	if !d.stale.Swap(false) && time.Since(d.swept) < sweepEvery {
		return
	}
	d.swept = time.Now()
	err := s.inDirectory(t, func(_ fsproxy.Dir, guests []string) (err error) {
		for _, guest := range guests {
			err = cmp.Or(err, s.publish(ctx, t, guest))
		}
		for _, guest := range s.recorded(t) {
			if !slices.Contains(guests, guest) {
				err = cmp.Or(err, s.forget(ctx, t, guest))
			}
		}
		return err
	})
	if err != nil && ctx.Err() == nil {
		s.note(t, "", "failed", map[string]any{"error": err.Error()})
	}
}
