package volume

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// After a failed write or a crash the stamp and the record differ. Mistaking that for a rollback would cost a solo
// guest its only copy.
func TestAnInterruptedAdvanceIsNoRollback(t *testing.T) {
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	link, file := filepath.Join(t.TempDir(), "disk0.raw"), filepath.Join(t.TempDir(), "disk.img")
	must(os.WriteFile(file, make([]byte, sectorBytes), 0o600), os.Symlink(file, link), Stamp(link, Owner{}))
	open := func() *Generation {
		files, err := OpenGeneration(link)
		must(err)
		g, err := NewGeneration(files)
		must(err)
		return g
	}
	failAdvance := func(g *Generation, f **os.File) {
		writable := *f
		readOnly, err := os.Open(writable.Name())
		must(err)
		*f = readOnly
		if err := g.Advance(time.Time{}); err == nil || errors.Is(err, ErrMismatch) {
			t.Fatalf("Advance without write access to %s: %v", writable.Name(), err)
		}
		*f = writable
		must(readOnly.Close(), g.Check(), Verify(link))
	}
	g := open()
	failAdvance(g, &g.stamp)
	failAdvance(g, &g.stamp)
	must(g.Advance(time.Time{}))
	failAdvance(g, &g.record)
	must(g.Close())

	g = open() // the stamp is one ahead
	must(g.Check())
	failAdvance(g, &g.stamp)
	must(g.Advance(time.Time{}), g.Check(), Verify(link), g.Close())
	if err := g.Check(); err == nil || errors.Is(err, ErrMismatch) {
		t.Errorf("Check of an unreadable stamp: %v", err)
	}
}
