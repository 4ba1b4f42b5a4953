package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/vmm/memory"
)

const syncKey = "P6/load"

const (
	syncTarget       = 0.5 // fraction of the same connection's raw throughput
	duringSyncTarget = 0.8 // fraction of the guest's solo throughput
	syncMemory       = 128 << 20
	copyArena        = 32 << 20
	plainChunk       = 64 << 10 // the size of the stream writer's writes to the connection
	// syncCPUs is the number of CPUs that the guest, the sender and the receiver need together.
	syncCPUs = 4
)

// initialSync measures the speed of a busy guest's initial sync, and the guest's throughput during it (P6).
func (b *bench) initialSync(ctx context.Context) error {
	const load = "a guest of 128 MiB that writes all the time becomes protected"
	var rate, plain, copied, spent, baselineCPU, solo, duringSync, undisturbed samples
	for range b.count(8, 1) {
		f, err := syncOnce(ctx, syncMemory)
		if err != nil {
			return err
		}
		gigabytes := float64(syncMemory) / 1e9
		rate.add(gigabytes / f.took.Seconds())
		plain.add(gigabytes / f.plain.took.Seconds())
		copied.add(gigabytes / f.copied.Seconds())
		spent.add(gigabytes / f.cpuTime.Seconds())
		baselineCPU.add(gigabytes / f.plain.cpuTime.Seconds())
		solo.add(f.solo.rate())
		duringSync.add(f.duringSync.rate())
		f.duringSync.took -= f.duringSync.waited
		undisturbed.add(f.duringSync.rate())
	}
	measured := row("P6", load, "GB/s", rate).against(plain.median()).
		withNote("until its output waits for the replica; all memory holds incompressible data. Baseline: "+
			"a plain memory-to-memory transfer over TCP with TLS. Guest, primary, replica and TLS share %d CPUs. For reference, one core copies %s GB/s in memory", runtime.NumCPU(), number(round(copied.median())))
	if runtime.NumCPU() >= syncCPUs {
		measured = measured.toReach(syncTarget)
	}
	b.add(measured)
	b.add(row("P6", load+", by processor time", "GB/s", spent).against(baselineCPU.median()).toReach(syncTarget).
		withNote("per second of combined primary and replica CPU time, excluding the guest's. Pages that are dirtied and sent again are not counted. The baseline is measured the same way"))
	b.add(row("P6", load+", its throughput meanwhile, as measured", "pieces/s", duringSync).against(solo.median()).
		withNote("units of work, compared with running solo"))
	b.add(row("P6", load+", its throughput meanwhile, while it has a processor", "pieces/s", undisturbed).against(solo.median()).toReach(duringSyncTarget).
		withNote("the same, excluding time that the vCPU thread waited for a CPU"))
	if b.profiler != nil {
		return b.profileSync(ctx)
	}
	return nil
}

func (b *bench) profileSync(ctx context.Context) (err error) {
	t, err := newLocalPair(syncMemory)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	return b.profiler.takeLocalPair(ctx, Load{ID: "P6", Case: "first copy", Unit: "page", Run: func(ctx context.Context) (int, error) {
		_, err := t.syncReplica(ctx, new(work))
		return syncMemory / memory.PageSize, err
	}})
}

// work counts the equal units of work that a guest has done.
type work struct {
	units  int
	took   time.Duration
	waited time.Duration // the part of took in which the vCPU thread waited for a CPU
}

func (w work) rate() float64 { return float64(w.units) / w.took.Seconds() }

// syncResult is the result of one initial sync.
type syncResult struct {
	took             time.Duration
	cpuTime          time.Duration // excluding the guest's
	plain            transfer
	copied           time.Duration // time for one core to copy all of the memory
	solo, duringSync work
}

// transfer is the cost of sending the guest's memory over a connection without any protocol.
type transfer struct{ took, cpuTime time.Duration }

func syncOnce(ctx context.Context, memoryBytes uint64) (f syncResult, err error) {
	t, err := newLocalPair(memoryBytes)
	if err != nil {
		return f, err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	ram, arena := t.guest.machine.RAM().Bytes(), make([]byte, min(copyArena, memoryBytes))
	copy(arena, ram) // faults the arena in
	begin := time.Now()
	for at := 0; at < len(ram); at += len(arena) {
		copy(arena, ram[at:])
	}
	f.copied = time.Since(begin)
	if f.plain, err = t.sendBaseline(ctx); err != nil {
		return f, err
	}

	for _, w := range []*work{{}, &f.solo} { // the first round is a warm-up
		for range 20 {
			if err := t.work(ctx, w); err != nil {
				return f, err
			}
		}
	}
	before, err := t.cpuTime()
	if err != nil {
		return f, err
	}
	if f.took, err = t.syncReplica(ctx, &f.duringSync); err != nil {
		return f, err
	}
	after, err := t.cpuTime()
	if err != nil {
		return f, err
	}
	f.cpuTime = after - before
	again, err := t.sendBaseline(ctx)
	if err != nil {
		return f, err
	}
	f.plain = transfer{min(f.plain.took, again.took), min(f.plain.cpuTime, again.cpuTime)}
	return f, t.compare(ctx)
}

// syncReplica keeps the guest working until it is protected, and returns how long that took.
func (t *localPair) syncReplica(ctx context.Context, duringSync *work) (time.Duration, error) {
	t.protect()
	for {
		if err := t.work(ctx, duringSync); err != nil {
			return 0, err
		}
		select {
		case took := <-t.protected:
			return took, nil
		default:
		}
	}
}

// sendBaseline sends the idle guest's memory into other memory, over the same kind of connection as the stream's. This
// is the least that an initial sync has to do.
func (t *localPair) sendBaseline(ctx context.Context) (took transfer, err error) {
	from := t.guest.machine.RAM()
	to, err := memory.New(from.Size())
	if err != nil {
		return took, err
	}
	defer func() { err = errors.Join(err, to.Close()) }()
	var receiving sync.WaitGroup
	defer receiving.Wait() // the receiver writes to that memory
	listener, dial, err := listenTLS()
	if err != nil {
		return took, err
	}
	defer listener.Close()
	arrived := make(chan error, 1)
	receiving.Go(func() {
		in, err := listener.Accept()
		if err == nil {
			_, err = io.ReadFull(in, to.Bytes())
			in.Close()
		}
		arrived <- err
	})
	out, err := dial(ctx)
	if err != nil {
		return took, err
	}
	defer out.Close()

	before, err := t.cpuTime()
	if err != nil {
		return took, err
	}
	begin := time.Now()
	for rest := from.Bytes(); len(rest) > 0; rest = rest[min(plainChunk, len(rest)):] {
		if _, err := out.Write(rest[:min(plainChunk, len(rest))]); err != nil {
			return took, fmt.Errorf("send the guest's memory: %w", err)
		}
	}
	if err := <-arrived; err != nil {
		return took, fmt.Errorf("receive the guest's memory: %w", err)
	}
	took.took = time.Since(begin)
	after, err := t.cpuTime()
	took.cpuTime = after - before
	return took, err
}
