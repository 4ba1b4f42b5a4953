package fork

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
)

// ones is a volume of any size.
type ones struct{ reads int }

func (o *ones) ReadAt(p []byte, _ int64) (int, error) {
	o.reads++
	copy(p, bytes.Repeat([]byte{1}, len(p)))
	return len(p), nil
}

// pair is a fork of a memory and a disk. Both ends have room bytes.
func pair(ctx context.Context, t *testing.T, memory, disk *io.SectionReader, room int64) (*Origin, *Fork, *Disk) {
	here, there := net.Pipe()
	o := NewOrigin(ctx, there, memory, []*io.SectionReader{disk}, room)
	o.Begin(Moment{Epoch: 7}, func() error { return nil })
	over := make(chan error)
	go func() { over <- o.Serve() }()
	t.Cleanup(func() {
		here.Close()
		<-over
		for _, v := range o.volumes {
			if _, err := v.kept.file.Stat(); err == nil {
				t.Error("what was kept is not given back")
			}
		}
	})
	f, err := Open(here, room)
	if err != nil {
		t.Fatal(err)
	}
	disks, err := f.Disks()
	if err != nil {
		t.Fatal(err)
	}
	return o, f, disks[0]
}

func sized(size int64) *io.SectionReader { return io.NewSectionReader(&ones{}, 0, size) }

func firstPages(n int) func(func(int) bool) {
	return func(yield func(int) bool) {
		for p := 0; p < n && yield(p); p++ {
		}
	}
}

func TestMemoryThatIsCopiedCostsTheReplicaNothing(t *testing.T) {
	memory := &ones{}
	o, f, _ := pair(t.Context(), t, io.NewSectionReader(memory, 0, 1<<20), sized(unit), 0)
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
	o, f, _ := pair(t.Context(), t, sized(1<<30), sized(unit), 1<<30)
	o.KeepPages(firstPages(1 << 30 / unit))
	<-f.Done()
	if kept := 1<<30 - o.room.Load(); f.Err().Error() != errTooBusy.Error() || kept != epochPagesMax*unit {
		t.Errorf("%d bytes were kept: %v", kept, f.Err())
	}
}

// A disk may end in the middle of a unit, and may grow under the fork.
func TestTheEndOfADisk(t *testing.T) {
	now := bytes.Repeat([]byte{1}, unit+512)
	o, _, disk := pair(t.Context(), t, sized(unit), io.NewSectionReader(bytes.NewReader(now), 0, unit+512), 2*unit)
	if !o.KeepBlocks(0, unit, 1<<20) || !o.KeepBlocks(0, 1<<30, 512) {
		t.Fatal("a write behind the end drops the fork")
	}
	clear(now[unit:])
	if _, err := disk.WriteAt([]byte{2}, unit+511); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, unit+512)
	if _, err := disk.ReadAt(got, 0); err != nil || !bytes.Equal(got, append(bytes.Repeat([]byte{1}, unit+511), 2)) {
		t.Errorf("the disk ends with %v, %v", got[unit+508:], err)
	}
}

func TestAForkThatWritesTooMuchEnds(t *testing.T) {
	_, f, disk := pair(t.Context(), t, sized(unit), sized(1<<20), 2*unit)
	for range 3 { // the same place takes room once
		if _, err := disk.WriteAt(make([]byte, 2*unit), 0); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := disk.WriteAt(make([]byte, 512), 2*unit); !errors.Is(err, ErrFull) || !errors.Is(f.Err(), ErrFull) {
		t.Errorf("%v, and the fork: %v", err, f.Err())
	}
}

// overwritten is a disk whose fork is dropped, and which is then written to, in the middle of a read.
type overwritten struct{ drop context.CancelCauseFunc }

func (o overwritten) ReadAt(p []byte, _ int64) (int, error) {
	o.drop(errors.New("its time is over"))
	return copy(p, bytes.Repeat([]byte{9}, len(p))), nil
}

func TestWhatIsReadWhileTheForkIsDroppedIsNotTold(t *testing.T) {
	ctx, drop := context.WithCancelCause(t.Context())
	defer drop(nil)
	_, _, disk := pair(ctx, t, sized(unit), io.NewSectionReader(overwritten{drop}, 0, unit), unit)
	got := make([]byte, unit)
	if _, err := disk.ReadAt(got, 0); err == nil || !strings.Contains(err.Error(), "its time is over") || got[0] != 0 {
		t.Errorf("read %d, %v", got[0], err)
	}
}
