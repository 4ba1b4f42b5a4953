package dataplane

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/fencing"
	"github.com/pollux-ha/pollux/replica/shadow"
	"github.com/pollux-ha/pollux/replica/store"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/vmm/diskio"
)

const (
	// wornReads is the number of failed reads within wornWindow at which a disk counts as worn out. The guest then
	// moves to the replica's host while this copy is still readable.
	wornReads  = 16
	wornWindow = time.Hour

	// slowDiskLatency is a latency that no disk operation reaches on suitable storage. A slower operation is reported
	// to the daemon for slowDiskReportTime.
	slowDiskLatency    = 2 * time.Second
	slowDiskReportTime = 10 * time.Second
)

// fetchSlots limits the reads from the replica for all disks together. A replica refuses more than 64 at a time,
// including the scrub's.
var fetchSlots = make(chan struct{}, 32)

// storage is a disk's backing store.
type storage = shadow.Storage

// guestDisk is a disk as the guest uses it. An unreadable range is fetched from the replica and written back, which
// makes the drive remap it.
type guestDisk struct {
	storage
	index    int
	readOnly bool
	// fetch is lockstep's Engine.FetchBlocks.
	fetch func(disk int, p []byte, offset int64) error
	// logEvent logs an event. onWorn is called when the disk fails too often.
	logEvent func(kind audit.Kind, detail map[string]any)
	onWorn   func(why string)
	log      *zap.Logger

	mu     sync.Mutex
	health ipc.DiskHealth
	recent []time.Duration // times of recent read errors
}

// Expect forwards diskio.Expect to the backing store.
func (d *guestDisk) Expect(off, n int64) { diskio.Expect(d.storage, off, n) }

// ReadAt implements io.ReaderAt. The disk's worker ensures that there is no concurrent write to the range.
func (d *guestDisk) ReadAt(b []byte, off int64) (int, error) {
	n, err := d.storage.ReadAt(b, off)
	if n == len(b) {
		return n, err
	}
	if len(b) <= checkpoint.MaxBlockBytes {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		if err := d.repairRead(b, off, err); err != nil {
			return 0, err
		}
		return len(b), nil
	}
	for at := 0; at < len(b); at += checkpoint.MaxBlockBytes { // usually only a few sectors are bad
		if _, err := d.ReadAt(b[at:min(at+checkpoint.MaxBlockBytes, len(b))], off+int64(at)); err != nil {
			return at, err
		}
	}
	return len(b), nil
}

// repairRead reads p from the replica's copy and repairs the local range.
func (d *guestDisk) repairRead(p []byte, off int64, cause error) error {
	start := fencing.Boot()
	worn := d.countReadError(start, cause)
	detail := func(more map[string]any) map[string]any {
		more["what"], more["disk"], more["offset"], more["bytes"] = "disk", d.index, off, len(p)
		return more
	}
	fetchSlots <- struct{}{}
	err := d.fetch(d.index, p, off)
	<-fetchSlots
	if err != nil {
		return fmt.Errorf("%w; not healed: %w", cause, err)
	}
	// The guest gets its data even if the write-back fails. The next read then fetches the range again.
	var writeErr error
	if !d.readOnly {
		_, writeErr = d.WriteAt(p, off)
	}
	took := fencing.Boot() - start
	d.mu.Lock()
	d.health.Healed++
	d.mu.Unlock()
	d.log.Warn("a range of a disk that can't be read has come from the replica", zap.Int("disk", d.index), zap.Int64("offset", off), zap.Int("bytes", len(p)),
		zap.Duration("took", took), zap.NamedError("cause", cause), zap.NamedError("written_back", writeErr))
	d.logEvent(audit.Fault, detail(map[string]any{"reason": cause.Error()}))
	heal := detail(map[string]any{"us": took.Microseconds(), incident.Key: incident.MarkDiskRepair})
	if writeErr != nil {
		heal["reason"] = "the guest has the data, but it can't be written back to the disk: " + writeErr.Error()
	}
	d.logEvent(audit.Heal, heal)
	if worn {
		d.onWorn(fmt.Sprintf("disk %d could not be read %d times within %v; the last time: %v", d.index, wornReads, wornWindow, cause))
	}
	return nil
}

// countReadError counts a read error, and reports whether the disk is worn out.
func (d *guestDisk) countReadError(now time.Duration, cause error) (worn bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.health.Disk, d.health.Reason = d.index, cause.Error()
	d.health.Errors++
	d.recent = append(d.recent, now)
	if len(d.recent) < wornReads {
		return false
	}
	if now-d.recent[0] <= wornWindow {
		d.recent = nil
		return true
	}
	d.recent = d.recent[1:]
	return false
}

// suspect returns the disk's health, and whether it has had errors.
func (d *guestDisk) suspect() (h ipc.DiskHealth, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.health, d.health.Errors > 0
}

// wrapDisks wraps the machine's disks in guestDisks, and puts the overlay that isolates a second copy's writes on top
// of all disks.
func (p *process) wrapDisks(disks []*store.Disk) {
	for i := range p.config.Disks {
		d := p.wrapDisk(i, disks[p.cfg.Spec.DiskIndex(i)])
		p.disks = append(p.disks, d)
		p.config.Disks[i].File = p.roles.Overlay.Disk(p.cfg.Spec.DiskIndex(i), d)
	}
	if f := p.config.Firmware; f != nil {
		at := p.cfg.Spec.FirmwareIndex()
		f.File = p.roles.Overlay.Disk(at, disks[at])
	}
}

// wrapDisk returns a guestDisk for the disk with the given number.
func (p *process) wrapDisk(number int, disk *store.Disk) *guestDisk {
	return &guestDisk{
		storage: p.diskWatch.Shared(disk), index: number, readOnly: disk.ReadOnly, log: p.log, logEvent: p.events.Note, onWorn: p.diskWorn,
		fetch: func(number int, b []byte, offset int64) error {
			e := p.roles.Engine()
			if e == nil {
				return errors.New("this process does not run the guest")
			}
			if disk.Damaged(offset, int64(len(b)), cbt.Unreadable) {
				return errNotReplicated
			}
			return e.FetchBlocks(p.cfg.Spec.DiskIndex(number), b, offset)
		},
	}
}

// diskHangs is called repeatedly while a guest's disk operation hangs. A protected guest fails over to the replica's
// copy. An unprotected one waits, as a physical machine would.
func (p *process) diskHangs(err error) (done bool) {
	applied, engine := p.roles.Applied()
	protected := applied.Mode == raftstate.Protected
	p.mu.Lock()
	first := !p.diskHung
	p.diskHung = true
	p.mu.Unlock()
	if first {
		p.events.Note(audit.Fault, map[string]any{"what": "disk", "reason": err.Error()})
		p.notifyChange(err.Error())
	}
	return engine != nil && protected && engine.DiskHangs("disk: "+err.Error())
}

// slowDisks returns the duration of the longest recent slow operation on this copy's disks, or 0.
func (p *process) slowDisks(now time.Duration) time.Duration {
	took := max(p.diskWatch.Slow(slowDiskLatency), p.store.Slow(slowDiskLatency))
	p.mu.Lock()
	defer p.mu.Unlock()
	if took == 0 && now-p.slowAt < slowDiskReportTime {
		return p.slow
	}
	p.slow, p.slowAt = took, now
	return took
}

// diskWorn evacuates the guest to the replica's host before the local disk gets worse.
func (p *process) diskWorn(why string) {
	p.events.Note(audit.Fault, map[string]any{"what": "disk", "reason": why})
	p.notifyChange(why)
	p.roles.Evacuate(raftstate.CauseDisk, why)
}

// injectDisk injects a fault into a disk of this copy at an operator's request, which has already been logged.
func (p *process) injectDisk(f *ipc.DiskFault) {
	disks := p.store.Disks()
	err := errors.New("there is no such disk")
	if f != nil && f.Disk >= 0 && p.cfg.Spec.DiskIndex(f.Disk) < len(disks) {
		err = disks[p.cfg.Spec.DiskIndex(f.Disk)].Inject(*f)
	}
	if err != nil {
		p.roles.Refused(ipc.CommandDiskFault + ": " + err.Error())
		return
	}
	p.events.Note(audit.Operator, map[string]any{"order": ipc.CommandDiskFault, "disk": f.Disk, "outcome": f.Kind})
}
