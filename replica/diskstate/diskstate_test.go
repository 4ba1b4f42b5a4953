package diskstate

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestRoundTrip(t *testing.T) {
	disk := filepath.Join(t.TempDir(), "disk0.raw")
	if m, err := Read(disk); err != nil || m.State != None {
		t.Fatalf("a disk without a marker: %+v, %v", m, err)
	}
	want := Marker{Guest: "g", State: Outdated, Term: 7, Epoch: 12, Since: 9}
	if err := Write(disk, want); err != nil {
		t.Fatal(err)
	}
	want.Format = format
	if m, err := Read(disk); err != nil || m != want {
		t.Fatalf("read %+v, %v", m, err)
	}
}

func TestWhatCannotBeReadForbids(t *testing.T) {
	disk := filepath.Join(t.TempDir(), "disk0.raw")
	for _, text := range []string{"", "{", `{"format":2,"state":"current"}`, `{"format":1,"state":"fine"}`, `{"format":1}`} {
		if err := os.WriteFile(Path(disk), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		m, err := Read(disk)
		if !errors.Is(err, ErrDamaged) || m.State != Inconsistent {
			t.Errorf("%q: %+v, %v", text, m, err)
		}
		if m.MayStart(Outdated) == nil {
			t.Errorf("%q: may start", text)
		}
	}
}

func TestMayStart(t *testing.T) {
	for _, c := range []struct {
		state, requested State
		ok               bool
	}{
		{None, None, true}, {Current, None, true},
		{Outdated, None, false}, {Outdated, Outdated, true}, {Outdated, Inconsistent, true},
		{Inconsistent, None, false}, {Inconsistent, Outdated, false}, {Inconsistent, Inconsistent, true},
	} {
		err := Marker{State: c.state}.MayStart(c.requested)
		if (err == nil) != c.ok || err != nil && !errors.Is(err, ErrForbidden) {
			t.Errorf("%q with %q requested: %v", c.state, c.requested, err)
		}
	}
}

func TestWorst(t *testing.T) {
	got := Worst([]Marker{{State: Current, Term: 5}, {State: Inconsistent, Term: 4}, {State: Outdated, Term: 1}})
	if got.State != Inconsistent {
		t.Errorf("%+v", got)
	}
	if got := Worst([]Marker{{State: Current, Term: 5}, {State: Current, Term: 4}}); got.Term != 4 {
		t.Errorf("two markers: %+v", got)
	}
	if got := Worst(nil); got.State != None {
		t.Errorf("no disks: %+v", got)
	}
}

// A marker that can't be opened for want of a file descriptor is neither damaged nor missing.
func TestMarkThatCantBeOpened(t *testing.T) {
	disk := filepath.Join(t.TempDir(), "disk0.raw")
	if err := Write(disk, Marker{State: Current, Term: 5}); err != nil {
		t.Fatal(err)
	}
	var limit unix.Rlimit
	if err := unix.Prlimit(0, unix.RLIMIT_NOFILE, nil, &limit); err != nil {
		t.Fatal(err)
	}
	if err := unix.Prlimit(0, unix.RLIMIT_NOFILE, &unix.Rlimit{Max: limit.Max}, nil); err != nil {
		t.Fatal(err)
	}
	m, err := Read(disk)
	if back := unix.Prlimit(0, unix.RLIMIT_NOFILE, &limit, nil); back != nil {
		t.Fatal(back)
	}
	if !errors.Is(err, unix.EMFILE) || errors.Is(err, ErrDamaged) || m.MayStart(Current) == nil {
		t.Errorf("it reads as %+v, %v", m, err)
	}
	if m, err := Read(disk); err != nil || m.Term != 5 {
		t.Errorf("with descriptors again: %+v, %v", m, err)
	}
}
