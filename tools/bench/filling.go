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

const fillingKey = "P6/load"

const (
	fillTarget      = 0.5 // fraction of the same connection's raw throughput
	meanwhileTarget = 0.8 // fraction of the guest's solo throughput
	fillMemory      = 128 << 20
	copyArena       = 32 << 20
	plainPiece      = 64 << 10 // the size of the stream writer's writes to the connection
	// syncCPUs is the number of CPUs that the guest, the sender and the receiver need together.
	fillProcessors = 4
)

// initialSync measures the speed of a busy guest's initial sync, and the guest's throughput during it (P6).
func (b *bench) filling(ctx context.Context) error {
	const load = "a guest of 128 MiB that writes all the time becomes protected"
	var rate, plain, copied, spent, plainlySpent, alone, meanwhile, undisturbed samples
	for range b.count(8, 1) {
		f, err := fillOnce(ctx, fillMemory)
		if err != nil {
			return err
		}
		gigabytes := float64(fillMemory) / 1e9
		rate.add(gigabytes / f.took.Seconds())
		plain.add(gigabytes / f.plain.took.Seconds())
		copied.add(gigabytes / f.copied.Seconds())
		spent.add(gigabytes / f.spent.Seconds())
		plainlySpent.add(gigabytes / f.plain.spent.Seconds())
		alone.add(f.alone.rate())
		meanwhile.add(f.meanwhile.rate())
		f.meanwhile.took -= f.meanwhile.waited
		undisturbed.add(f.meanwhile.rate())
	}
	measured := row("P6", load, "GB/s", rate).against(plain.median()).
		noted("until its output waits for the replica; all memory holds incompressible data. Baseline: "+
			"a plain memory-to-memory transfer over TCP with TLS. Guest, primary, replica and TLS share %d CPUs. For reference, one core copies %s GB/s in memory", runtime.NumCPU(), number(round(copied.median())))
	if runtime.NumCPU() >= fillProcessors {
		measured = measured.toReach(fillTarget)
	}
	b.add(measured)
	b.add(row("P6", load+", by processor time", "GB/s", spent).against(plainlySpent.median()).toReach(fillTarget).
		noted("per second of combined primary and replica CPU time, excluding the guest's. Pages that are dirtied and sent again are not counted. The baseline is measured the same way"))
	b.add(row("P6", load+", its throughput meanwhile, as measured", "pieces/s", meanwhile).against(alone.median()).
		noted("units of work, compared with running solo"))
	b.add(row("P6", load+", its throughput meanwhile, while it has a processor", "pieces/s", undisturbed).against(alone.median()).toReach(meanwhileTarget).
		noted("the same, excluding time that the vCPU thread waited for a CPU"))
	if b.profiler != nil {
		return b.profileFilling(ctx)
	}
	return nil
}

func (b *bench) profileFilling(ctx context.Context) (err error) {
	t, err := newTwins(fillMemory)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.close()) }()
	return b.profiler.takeTwins(ctx, Load{ID: "P6", Case: "first copy", Unit: "page", Run: func(ctx context.Context) (int, error) {
		_, err := t.fill(ctx, new(work))
		return fillMemory / memory.PageSize, err
	}})
}

// work counts the equal units of work that a guest has done.
type work struct {
	pieces int
	took   time.Duration
	waited time.Duration // the part of took in which the vCPU thread waited for a CPU
}

func (w work) rate() float64 { return float64(w.pieces) / w.took.Seconds() }

// syncResult is the result of one initial sync.
type filled struct {
	took             time.Duration
	spent            time.Duration // excluding the guest's
	plain            transfer
	copied           time.Duration // time for one core to copy all of the memory
	alone, meanwhile work
}

// transfer is the cost of sending the guest's memory over a connection without any protocol.
type transfer struct{ took, spent time.Duration }

func fillOnce(ctx context.Context, memoryBytes uint64) (f filled, err error) {
	t, err := newTwins(memoryBytes)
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
	if f.plain, err = t.sendPlainly(ctx); err != nil {
		return f, err
	}

	for _, w := range []*work{{}, &f.alone} { // the first round is a warm-up
		for range 20 {
			if err := t.work(ctx, w); err != nil {
				return f, err
			}
		}
	}
	before, err := t.spent()
	if err != nil {
		return f, err
	}
	if f.took, err = t.fill(ctx, &f.meanwhile); err != nil {
		return f, err
	}
	after, err := t.spent()
	if err != nil {
		return f, err
	}
	f.spent = after - before
	again, err := t.sendPlainly(ctx)
	if err != nil {
		return f, err
	}
	f.plain = transfer{min(f.plain.took, again.took), min(f.plain.spent, again.spent)}
	return f, t.compare(ctx)
}

// syncReplica keeps the guest working until it is protected, and returns how long that took.
func (t *twins) fill(ctx context.Context, meanwhile *work) (time.Duration, error) {
	t.protect()
	for {
		if err := t.work(ctx, meanwhile); err != nil {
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
func (t *twins) sendPlainly(ctx context.Context) (took transfer, err error) {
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

	before, err := t.spent()
	if err != nil {
		return took, err
	}
	begin := time.Now()
	for rest := from.Bytes(); len(rest) > 0; rest = rest[min(plainPiece, len(rest)):] {
		if _, err := out.Write(rest[:min(plainPiece, len(rest))]); err != nil {
			return took, fmt.Errorf("send the guest's memory: %w", err)
		}
	}
	if err := <-arrived; err != nil {
		return took, fmt.Errorf("receive the guest's memory: %w", err)
	}
	took.took = time.Since(begin)
	after, err := t.spent()
	took.spent = after - before
	return took, err
}
