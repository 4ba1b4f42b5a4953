package virtio

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
	"github.com/pollux-ha/pollux/vmm/pci"
	"github.com/pollux-ha/pollux/vmm/platform"
	"github.com/pollux-ha/pollux/vmm/platform/codec"
)

// Queues of a balloon (section 5.5.2). Those of features that a driver does not negotiate stay unused.
const (
	balloonInflate = 0
	balloonDeflate = 1
	balloonStats   = 2
	balloonHint    = 3
	balloonReport  = 4

	balloonQueueSize     = 128       // Linux reports pages in chains of 32
	maxReportBytes       = 256 << 20 // bytes of free pages in one chain; Linux has up to 128 MiB
	maxBalloonChainBytes = 4096      // bytes of page numbers or statistics read from one chain
	reportBatchPages     = 512       // reported pages discarded at a time
)

// Features (section 5.5.3). PAGE_POISON is not offered, so a guest that poisons its freed pages reports none.
//
// Free page hints are never requested: to provide them Linux allocates all its free memory, and most kernels zero it
// (init_on_alloc), so the guest dirties all of it and stalls. FREE_PAGE_HINT is still offered, because running guests
// have negotiated it, and because Linux numbers only the queues of negotiated features: without the hint queue, reports
// would arrive at its index.
const (
	balloonStatsVQ      = 1 << 1
	balloonDeflateOnOOM = 1 << 2
	balloonFreePageHint = 1 << 3
	balloonReporting    = 1 << 5
)

// Fields of the configuration (section 5.5.4), all u32.
const (
	balloonTarget = 0 // num_pages: the size that the host requests
	balloonActual = 4 // the size that the driver has reached
	balloonHintID = 8 // free_page_hint_cmd_id
	balloonConfig = 12

	// hintDone is the command ID (section 5.5.6.6) that lets the driver release the pages it holds for hints.
	hintDone = 1
)

// statsInterval is the minimum time between two requests for statistics. Each costs an epoch.
const statsInterval = 30 * time.Second

// BalloonStats are the guest's memory statistics, in bytes; 0 if not reported.
type BalloonStats struct{ Free, Total, Available, Caches uint64 }

// Balloon is a virtio balloon (section 5.5). The guest uses it to return memory, on request (inflation) or because the
// memory is free (reporting). Such a page is discarded: it is zero from then on, here and in the next checkpoint, and
// uses no memory on either host. A guest that reuses the page finds zeros, and may not expect anything else.
type Balloon struct {
	device
	chain            chain
	pages            []byte // buffer for page numbers
	statsRequestedAt time.Time

	target, actual uint32 // pages of 4,096 bytes
	stats          BalloonStats
	held           bool   // the device holds the driver's statistics buffer
	head           uint16 // head of that buffer's chain
	hintID         uint32 // hintDone. Before level 2: the ID that the guest's previous host requested
	reported       uint64 // pages of the next report chain that are already discarded

	// discarded counts the bytes discarded since the device was created, for Status.
	discarded uint64
}

// NewBalloon creates a balloon and attaches it to the bus. It starts suspended and deflated. The caller holds the
// device lock.
func NewBalloon(p platform.Platform, h *pci.Host) (*Balloon, error) {
	b := &Balloon{pages: make([]byte, maxBalloonChainBytes), hintID: hintDone, chain: chain{limit: maxReportBytes}}
	const n = balloonQueueSize
	const features = balloonStatsVQ | balloonDeflateOnOOM | balloonFreePageHint | balloonReporting
	if err := b.attach(p, h, b, kindBalloon, 0, features, n, n, n, n, n); err != nil {
		return nil, err
	}
	return b, nil
}

// Close releases the device's resources. The caller holds the device lock.
func (b *Balloon) Close() error {
	b.close()
	return nil
}

// SetTarget sets the total number of bytes that the guest should return. The guest complies as far and as fast as it
// can. The caller holds the device lock.
func (b *Balloon) SetTarget(bytes uint64) error {
	pages := bytes / memory.PageSize
	if pages > uint64(b.p.RAM().Pages()) {
		return fmt.Errorf("a balloon of %d bytes in a guest with %d", bytes, b.p.RAM().Size())
	}
	if uint32(pages) != b.target {
		b.target = uint32(pages)
		b.configChanged()
	}
	return nil
}

// BalloonStatus describes the state of a balloon.
type BalloonStatus struct {
	Target, Actual uint64 // bytes that the guest is asked to return, and has returned
	Driver         bool   // the guest has a driver for it
	Discarded      uint64 // total bytes discarded on this host, counting repeats
	Stats          BalloonStats
}

// Status returns the balloon's status, and requests new statistics at most once per statsInterval. The caller holds the
// device lock.
func (b *Balloon) Status() BalloonStatus {
	if now := time.Now(); b.held && b.running() && now.Sub(b.statsRequestedAt) >= statsInterval {
		b.statsRequestedAt = now
		b.requestStats()
	}
	return BalloonStatus{
		Target: uint64(b.target) * memory.PageSize, Actual: uint64(b.actual) * memory.PageSize,
		Driver: b.status&statusDriverOK != 0, Discarded: b.discarded, Stats: b.stats,
	}
}

// requestStats returns the statistics buffer to the driver, which refills it (section 5.5.6.3).
func (b *Balloon) requestStats() {
	b.held = false
	if err := b.queues[balloonStats].push(b.head, 0); err != nil {
		b.needsReset()
		return
	}
	b.publish(balloonStats)
}

// Reset implements platform.Resetter. It keeps the operator's target.
func (b *Balloon) Reset() {
	b.device.Reset()
	b.actual, b.stats = 0, BalloonStats{}
}

func (b *Balloon) start() {}

func (b *Balloon) activate() error {
	if b.hintID != hintDone {
		// Let the guest release the pages that it holds for hints.
		b.hintID = hintDone
		b.configChanged()
	}
	return nil
}

func (b *Balloon) suspend() {}

func (b *Balloon) reset() {
	b.held, b.reported, b.hintID = false, 0, hintDone
}

func (b *Balloon) config() []byte {
	c := make([]byte, balloonConfig)
	binary.LittleEndian.PutUint32(c[balloonTarget:], b.target)
	binary.LittleEndian.PutUint32(c[balloonActual:], b.actual)
	binary.LittleEndian.PutUint32(c[balloonHintID:], b.hintID)
	return c
}

// writeConfig records the balloon's actual size, as written by the driver.
func (b *Balloon) writeConfig(off uint64, data []byte) {
	if off == balloonActual && len(data) == 4 {
		b.actual = min(binary.LittleEndian.Uint32(data), uint32(b.p.RAM().Pages()))
	}
}

func (b *Balloon) kick(i int) {
	switch i {
	case balloonInflate:
		b.serve(i, &b.chain, b.inflate)
	case balloonDeflate, balloonHint:
		// Deflated pages are zero, and are populated on first access. Hints are ignored.
		b.serve(i, &b.chain, func(*chain) uint32 { return 0 })
	case balloonStats:
		b.takeStats()
	case balloonReport:
		budget := uint64(reportBatchPages)
		b.serveInTurns(i, &b.chain, func(c *chain) (uint32, bool) { return 0, b.report(c, &budget) })
	}
}

// inflate discards the pages whose numbers the driver gives.
func (b *Balloon) inflate(c *chain) uint32 {
	p := b.pages[:c.read(b.p.RAM(), 0, b.pages)]
	var first, n uint64 // a run of pages, which Linux lists in either direction
	for ; len(p) >= 4; p = p[4:] {
		page := uint64(binary.LittleEndian.Uint32(p))
		switch {
		case n > 0 && page == first+n:
			n++
		case n > 0 && page+1 == first:
			first, n = page, n+1
		default:
			b.discard(first, n)
			first, n = page, 1
		}
	}
	b.discard(first, n)
	return 0
}

// discard returns n pages, starting at guest frame number first, to the host. A range that is not RAM is ignored.
func (b *Balloon) discard(first, n uint64) {
	if n > 0 && b.p.RAM().Discard(first*memory.PageSize, n*memory.PageSize) == nil {
		b.discarded += n * memory.PageSize
	}
}

// report discards the free pages that make up a chain's buffers, which the driver may reuse once the chain is used
// (section 5.5.6.7). There may be 128 MiB, which takes tens of milliseconds, so it discards at most *budget pages and
// reports whether it has finished. A failover in between discards some pages again, which is harmless.
func (b *Balloon) report(c *chain, budget *uint64) (finished bool) {
	skip := b.reported
	for _, s := range c.in {
		first, n := wholePages(s)
		done := min(skip, n)
		skip -= done
		now := min(n-done, *budget)
		b.discard(first+done, now)
		b.reported += now
		*budget -= now
		if now < n-done {
			return false
		}
	}
	b.reported = 0
	return true
}

// wholePages returns the guest frame numbers of the whole pages within a buffer.
func wholePages(s segment) (first, n uint64) {
	first = (s.Addr + memory.PageSize - 1) / memory.PageSize
	end := (s.Addr + uint64(s.Len)) / memory.PageSize
	return first, max(end, first) - first
}

// takeStats reads the statistics queue, and holds on to the newest buffer.
func (b *Balloon) takeStats() {
	q := &b.queues[balloonStats]
	for {
		ok, err := q.pop(&b.chain)
		if err == nil && !ok {
			if ok, err = q.arm(); ok {
				continue
			}
		}
		if err != nil {
			b.needsReset()
			return
		}
		if !ok {
			return
		}
		if b.held { // there should be only one
			b.requestStats()
		}
		b.held, b.head = true, b.chain.head
		b.readStats(b.pages[:b.chain.read(b.p.RAM(), 0, b.pages)])
	}
}

// readStats reads pairs of tag u16 and value u64 (section 5.5.6.4).
func (b *Balloon) readStats(p []byte) {
	const pair = 10
	for ; len(p) >= pair; p = p[pair:] {
		v := binary.LittleEndian.Uint64(p[2:])
		switch binary.LittleEndian.Uint16(p) {
		case 4:
			b.stats.Free = v
		case 5:
			b.stats.Total = v
		case 6:
			b.stats.Available = v
		case 7:
			b.stats.Caches = v
		}
	}
}

func (b *Balloon) save(p []byte) []byte {
	le := binary.LittleEndian
	p = le.AppendUint32(p, b.target)
	p = le.AppendUint32(p, b.actual)
	for _, v := range [...]uint64{b.stats.Free, b.stats.Total, b.stats.Available, b.stats.Caches} {
		p = le.AppendUint64(p, v)
	}
	p = codec.AppendBool(p, b.held)
	p = le.AppendUint16(p, b.head)
	p = le.AppendUint32(p, b.hintID)
	return codec.AppendBool(p, false) // in earlier releases: the driver is hinting under that ID
}

func (b *Balloon) load(r *codec.Reader, queues []queue) (apply func()) {
	target, actual := r.U32(), r.U32()
	stats := BalloonStats{Free: r.U64(), Total: r.U64(), Available: r.U64(), Caches: r.U64()}
	held, head, hintID, _ := r.Bool(), r.U16(), r.U32(), r.Bool()
	if pages := uint32(b.p.RAM().Pages()); target > pages || actual > pages {
		r.Failf("a balloon of %d pages, %d wanted, in a guest of %d", actual, target, pages)
	}
	if q := &queues[balloonStats]; held && (!q.enabled || head >= q.size) {
		r.Failf("statistics in chain %d", head)
	}
	return func() {
		b.target, b.actual, b.stats = target, actual, stats
		b.held, b.head, b.hintID, b.reported = held, head, hintID, 0
	}
}
