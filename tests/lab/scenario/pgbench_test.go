package scenario

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"testing"

	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tests/lab/images"
)

// PostgreSQL serves its clients through a power cut of each host: no connection breaks, and what was acknowledged is
// there; database and both disks are sound.
func TestPostgresOutlivesItsHosts(t *testing.T) {
	s := newStage(t, options{})
	s.databaseUp()
	l := s.startLoad()
	l.more(50)
	for round := range 2 {
		s.Logf("failover %d", round+1)
		dead, _ := s.pullPlug()
		l.more(20)
		s.must(dead.Name+" is on again", dead.PowerOn(s.Context()))
		s.protected()
		l.more(20)
		s.mirror()
		s.alike()
	}
	l.end()
	ctx, cancel := context.WithTimeout(s.Context(), 2*waitTimeout)
	defer cancel()
	l.check(ctx)
	s.amcheck(ctx)
	s.stopGuest()
	s.sound(s.disks())
}

// sound checks that both copies of the guest's disk are equal and that their file system is intact.
func (s *stage) sound(copies map[string]string) {
	s.Helper()
	sums := make(map[string]string)
	for host, disk := range copies {
		sums[digestOf(s, disk)] += host
		if err := fsck(s.Context(), disk); err != nil {
			s.Errorf("the disk on %s: %v", host, err)
		}
	}
	if len(sums) != 1 {
		s.Errorf("the copies of the disk differ: %v", sums)
	}
	s.step("both disks have been checked: %v", sums)
}

func digestOf(s *stage, path string) string {
	s.Helper()
	f, err := os.Open(path)
	if err != nil {
		s.Fatal(err)
	}
	defer f.Close()
	h := sha256.New()
	if _, err := io.Copy(h, f); err != nil {
		s.Fatal(err)
	}
	return fmt.Sprintf("%x", h.Sum(nil)[:8])
}

// fsck checks the root file system of a disk that was shut down cleanly: nothing may need repair.
func fsck(ctx context.Context, disk string) error {
	path, err := artifacts.Tool("e2fsck")
	if err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, path, "-fn", fmt.Sprintf("%s?offset=%d", disk, images.RootOffset)).CombinedOutput()
	if _, ok := errors.AsType[*exec.ExitError](err); ok {
		return fmt.Errorf("e2fsck: %w\n%s", err, out)
	}
	return err
}
