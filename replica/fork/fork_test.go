package fork

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/replica/store"
)

// ones is a volume of any size.
type ones struct{ reads int }

func (o *ones) ReadAt(p []byte, _ int64) (int, error) {
	o.reads++
	copy(p, bytes.Repeat([]byte{1}, len(p)))
	return len(p), nil
}

// pair makes a fork of a memory and a disk. Both ends have a capacity of spaceBytes.
func pair(ctx context.Context, t *testing.T, memory *io.SectionReader, disks *store.Store, spaceBytes int64) (*Origin, *Fork, *Disk) {
	here, there := net.Pipe()
	o := NewOrigin(ctx, there, memory, disks, spaceBytes)
	o.Begin(Snapshot{Epoch: 7}, o.View.Begin())
	over := make(chan error)
	go func() { over <- o.Serve() }()
	t.Cleanup(func() {
		here.Close()
		<-over
		if _, err := o.kept.file.Stat(); err == nil {
			t.Error("what was kept is not given back")
		}
	})
	f, err := Open(here, spaceBytes)
	if err != nil {
		t.Fatal(err)
	}
	forked, err := f.Disks()
	if err != nil {
		t.Fatal(err)
	}
	return o, f, forked[0]
}

func sized(size int64) *io.SectionReader { return io.NewSectionReader(&ones{}, 0, size) }

// diskOf returns a store whose one disk is full of ones.
func diskOf(t *testing.T, size int64) *store.Store {
	dir := t.TempDir()
	s, err := store.Open(t.Context(), store.Config{Journal: dir + "/journal", Disks: []store.DiskConfig{{Path: dir + "/disk", Size: size}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	writePattern(t, s, 1, 0, size)
	return s
}

func writePattern(t *testing.T, s *store.Store, b byte, offset, n int64) {
	if _, err := s.Disks()[0].WriteAt(bytes.Repeat([]byte{b}, int(n)), offset); err != nil {
		t.Fatal(err)
	}
}

func TestOverwritesBeyondTheCapacitySpill(t *testing.T) {
	const size = 1 << 20
	s, got := diskOf(t, size), make([]byte, size)
	o, f, _ := pair(t.Context(), t, sized(0), s, size/4)
	writePattern(t, s, 2, 0, size)
	if err := f.ReadDisk(0, got, 0); err != nil || bytes.Count(got, []byte{1}) != size || o.View.KeptBytes() != size {
		t.Errorf("%d bytes were kept: %v", o.View.KeptBytes(), err)
	}
}

func firstPages(n int) func(func(int) bool) {
	return func(yield func(int) bool) {
		for p := 0; p < n && yield(p); p++ {
		}
	}
}

func TestMemoryThatIsCopiedCostsTheReplicaNothing(t *testing.T) {
	memory := &ones{}
	o, f, _ := pair(t.Context(), t, io.NewSectionReader(memory, 0, 1<<20), diskOf(t, unit), 0)
	if err := f.CopyMemory(make([]byte, 1<<20), func(int64) {}); err != nil {
		t.Fatal(err)
	}
	before := memory.reads
	if o.KeepPages(firstPages(256)); o.Dropped() || memory.reads != before {
		t.Errorf("%d pages were read to be kept", memory.reads-before)
	}
	if err := f.CopyMemory(make([]byte, 1<<20), func(int64) {}); err == nil {
		t.Error("memory that is no longer kept can be read again")
	}
}

func TestAHugeEpochDropsTheFork(t *testing.T) {
	o, f, _ := pair(t.Context(), t, sized(1<<30), diskOf(t, unit), 1<<30)
	o.KeepPages(firstPages(1 << 30 / unit))
	<-f.Done()
	if kept := 1<<30 - o.bufferLeft.Load(); f.Err().Error() != errTooBusy.Error() || kept != maxEpochPages*unit {
		t.Errorf("%d bytes were kept: %v", kept, f.Err())
	}
}

// A disk may end in the middle of a unit, and may grow under the fork.
func TestTheEndOfADisk(t *testing.T) {
	s := diskOf(t, unit+512)
	_, _, disk := pair(t.Context(), t, sized(unit), s, 2*unit)
	if _, err := s.Grow([]uint64{2 << 30}); err != nil {
		t.Fatal(err)
	}
	writePattern(t, s, 0, unit, 1<<20)
	writePattern(t, s, 3, 1<<30, 512)
	if _, err := disk.WriteAt([]byte{2}, unit+511); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, unit+512)
	if _, err := disk.ReadAt(got, 0); err != nil || !bytes.Equal(got, append(bytes.Repeat([]byte{1}, unit+511), 2)) {
		t.Errorf("the disk ends with %v, %v", got[unit+508:], err)
	}
}

func TestAForkThatWritesTooMuchEnds(t *testing.T) {
	_, f, disk := pair(t.Context(), t, sized(unit), diskOf(t, 1<<20), 2*unit)
	for range 3 { // the same range uses space only once
		if _, err := disk.WriteAt(make([]byte, 2*unit), 0); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := disk.WriteAt(make([]byte, 512), 2*unit); !errors.Is(err, ErrFull) || !errors.Is(f.Err(), ErrFull) {
		t.Errorf("%v, and the fork: %v", err, f.Err())
	}
}

// overwritten is a memory whose fork is dropped, and which is then written to, in the middle of a read.
type overwritten struct{ drop context.CancelCauseFunc }

func (o overwritten) ReadAt(p []byte, _ int64) (int, error) {
	o.drop(errors.New("its time is over"))
	return copy(p, bytes.Repeat([]byte{9}, len(p))), nil
}

func TestWhatIsReadWhileTheForkIsDroppedIsNotReturned(t *testing.T) {
	ctx, drop := context.WithCancelCause(t.Context())
	defer drop(nil)
	_, f, _ := pair(ctx, t, io.NewSectionReader(overwritten{drop}, 0, unit), diskOf(t, unit), unit)
	got := make([]byte, unit)
	if _, err := f.Memory().ReadAt(got, 0); err == nil || !strings.Contains(err.Error(), "its time is over") || got[0] != 0 {
		t.Errorf("read %d, %v", got[0], err)
	}
}
