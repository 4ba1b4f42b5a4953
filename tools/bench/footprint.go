package bench

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
	"github.com/pollux-ha/pollux/vmm/memory"
)

const (
	mebi = 1 << 20
	// ownTarget is the memory that a data plane may use in addition to guest memory and replication buffers, in MiB.
	ownTarget = 64
	// maxCache is the size of the primary's cache of sent pages, in MiB.
	maxCache = ipc.MinCachePages * memory.PageSize / mebi

	loadDuration = 3 * time.Second
)

// footprint is the memory use of a process, in MiB.
type footprint struct {
	guest  float64 // guest memory
	binary float64 // the executable, shared by all processes of a host
	own    float64 // everything else
}

// split classifies the memory mappings of a process.
func split(m testbed.Memory) (f footprint) {
	for name, n := range m {
		size := float64(n) / mebi
		switch {
		case strings.HasPrefix(name, "/memfd:pollux-"):
			f.guest += size
		case strings.HasPrefix(name, "/"):
			f.binary += size
		default:
			f.own += size
		}
	}
	return f
}

// dataPlane returns the guest's data-plane process on host.
func dataPlane(host *demo.Node) (testbed.Process, error) {
	processes, err := host.Processes()
	if err != nil {
		return testbed.Process{}, err
	}
	i := slices.IndexFunc(processes, func(p testbed.Process) bool { return slices.Contains(p.Argv, "dataplane") })
	if i < 0 {
		return testbed.Process{}, fmt.Errorf("the guest has no process on host %s", host.Name)
	}
	return processes[i], nil
}

// footprints collects the samples of one kind of process.
type footprints struct{ own, guest, binary, loaded samples }

func (f *footprints) sample(host *demo.Node, underLoad bool) error {
	p, err := dataPlane(host)
	if err != nil {
		return err
	}
	m, err := p.Memory()
	if err != nil {
		return err
	}
	now := split(m)
	if underLoad {
		f.loaded.add(now.own)
		return nil
	}
	f.own.add(now.own)
	f.guest.add(now.guest)
	f.binary.add(now.binary)
	return nil
}

func (f *footprints) row(name string) Row {
	r := row("P8", name, "MiB", f.own)
	r.Phases = map[string]Phase{
		"guest memory": f.guest.phase("MiB"), "program": f.binary.phase("MiB"), "under load": f.loaded.phase("MiB"),
	}
	return r
}

// footprint measures the memory that the data planes use in addition to guest memory (P8).
func (b *bench) footprint(ctx context.Context) error {
	return b.onStage(ctx, func(s *stage) error { return b.footprintOf(ctx, s) })
}

func (b *bench) footprintOf(ctx context.Context, s *stage) error {
	var primary, replica, solo footprints
	defer func() {
		const about = "private memory of the process, excluding guest memory and the shared executable; " +
			"the guest has just stored 64 MB from clients, and written %d pages per second for %s to the same quarter of its memory. " +
			"The baseline is a previously protected guest running solo"
		b.add(primary.row("the primary's process beside the guest's memory").atMost(ownTarget+maxCache).withBaseline(solo.own.median()).
			withNote(about+". The target includes %d MiB for the delta cache", dirtyRate, loadDuration, maxCache))
		b.add(replica.row("the replica's process beside its copy of the guest's memory").atMost(ownTarget+maxStaged).withBaseline(solo.own.median()).
			withNote(about+". The target includes %d MiB for a received epoch that is not yet applied", dirtyRate, loadDuration, maxStaged))
	}()
	for range b.count(5, 1) {
		g, err := s.AwaitProtected(ctx)
		if err != nil {
			return err
		}
		if err := s.sampleUnderLoad(ctx, map[*demo.Node]*footprints{s.Node(g.Primary): &primary, s.Node(g.Replica): &replica}); err != nil {
			return fmt.Errorf("protected: %w", err)
		}
	}
	g, err := s.AwaitProtected(ctx)
	if err != nil {
		return err
	}
	if _, err := s.PowerOffReplica(ctx); err != nil {
		return err
	}
	if err := s.sampleUnderLoad(ctx, map[*demo.Node]*footprints{s.Node(g.Primary): &solo}); err != nil {
		return fmt.Errorf("solo: %w", err)
	}
	return nil
}

// maxStaged is the size of an epoch that reaches the page limit, in MiB.
const maxStaged = 16

// sampleUnderLoad makes the guest serve clients and dirty its memory, and samples the processes during and after the
// load.
func (s *stage) sampleUnderLoad(ctx context.Context, of map[*demo.Node]*footprints) error {
	sampleAll := func(underLoad bool) error {
		for host, f := range of {
			if err := f.sample(host, underLoad); err != nil {
				return err
			}
		}
		return nil
	}
	// Each request leaves garbage, which occupies memory until it is collected. In total it exceeds the live heap.
	if err := store(ctx, s.Stage); err != nil {
		return err
	}
	if _, err := s.command(writing.begin...); err != nil {
		return err
	}
	for range int(loadDuration / time.Second) {
		if err := wait(ctx, time.Second); err != nil {
			return err
		}
		if err := sampleAll(true); err != nil {
			return err
		}
	}
	if _, err := s.command(writing.end...); err != nil {
		return err
	}
	if err := wait(ctx, time.Second); err != nil {
		return err
	}
	return sampleAll(false)
}
