package scenario

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/tests/lab"
	"github.com/pollux-ha/pollux/tests/lab/artifacts"
	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// held is what both hosts hold of the guest.
var held = []string{"memory", "disk"}

// agree waits until both hosts hold the same memory and the same disk of the guest, which stands still.
func (s *stage) agree() {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	s.installInspector(ctx)
	var pages int
	s.eventually("both hosts hold the same memory and the same disk", func(ctx context.Context) error {
		pids, err := s.copies(ctx)
		if err != nil {
			return err
		}
		for _, what := range held {
			var sums [2][]byte
			for i, h := range s.lab.Hosts() {
				if sums[i], err = s.pages(ctx, h, what, pids[h.Name], nil); err != nil {
					return err
				}
			}
			differ, err := differences(sums[0], sums[1])
			if err != nil {
				return fmt.Errorf("%s: %w", what, err)
			}
			if len(differ) > 0 {
				return fmt.Errorf("%s differs in %s", what, some(differ))
			}
			pages += len(sums[0]) / 8
		}
		return nil
	})
	s.Logf("%d pages of memory and disk are equal", pages)
}

// alike compares the copies while the guest runs. Whatever the primary's host holds both before and after the replica's
// is read must be on the replica too, once it has caught up. So differences are checked again until they are gone.
func (s *stage) alike() {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), waitTimeout)
	defer cancel()
	s.installInspector(ctx)
	primary, replica := s.hosts()
	for _, what := range held {
		var differ []int // in every comparison so far; none: not compared yet
		s.eventually(what+" is the same on both hosts", func(ctx context.Context) error {
			pids, err := s.copies(ctx)
			if err != nil {
				return err
			}
			before, errBefore := s.pages(ctx, primary, what, pids[primary.Name], differ)
			copied, errCopied := s.pages(ctx, replica, what, pids[replica.Name], differ)
			now, err := differences(before, copied)
			if err = errors.Join(errBefore, errCopied, err); err != nil || len(now) == 0 {
				return err
			}
			after, errAfter := s.pages(ctx, primary, what, pids[primary.Name], now)
			changing, err := differences(before, after)
			if err = errors.Join(errAfter, err); err != nil {
				return err
			}
			now = slices.DeleteFunc(now, func(page int) bool {
				_, changes := slices.BinarySearch(changing, page)
				return changes
			})
			if differ = now; len(differ) > 0 {
				return fmt.Errorf("%s on %s differs in %s", what, replica.Name, some(differ))
			}
			return nil
		})
	}
}

// installInspector copies to the hosts the binary that inspects their copies of the guest.
func (s *stage) installInspector(ctx context.Context) {
	s.Helper()
	helperBinary, err := artifacts.Binary(ctx, "./tests/lab/scenario/inside")
	if err != nil {
		s.Fatal(err)
	}
	for _, h := range s.lab.Hosts() {
		if err := h.Put(ctx, "/bin/inside", helperBinary); err != nil {
			s.Fatal(err)
		}
	}
}

// copies are the processes that hold the protected guest, by host.
func (s *stage) copies(ctx context.Context) (map[string]int, error) {
	g, err := s.cluster.Status(ctx, guestName)
	if err != nil {
		return nil, err
	}
	if g.State != "protected" {
		return nil, fmt.Errorf("the guest is %s (%s)", g.State, g.Detail)
	}
	pids := make(map[string]int)
	for _, p := range g.Processes {
		pids[p.Host] = p.PID
	}
	return pids, nil
}

// pages returns the digests of the guest's memory, as the process holds it, or of its disk: 8 bytes for each page.
// If only is not empty, all other digests are 0.
func (s *stage) pages(ctx context.Context, h *lab.Host, what string, pid int, only []int) ([]byte, error) {
	file := lab.StateDir + "/guests/" + guestName + "/disk0.raw"
	if what == "memory" {
		// The one that the process calls guest RAM.
		out, err := h.Exec(ctx, "sh", "-c", fmt.Sprintf("for f in /proc/%d/fd/*; do case $(readlink $f) in /memfd:*ram*) echo $f;; esac; done", pid))
		if err != nil {
			return nil, err
		}
		files := strings.Fields(out)
		if len(files) == 0 {
			return nil, fmt.Errorf("process %d on %s has no guest memory", pid, h.Name)
		}
		file = files[0]
	}
	selection, err := json.Marshal(only)
	if err != nil {
		return nil, err
	}
	if err := h.Run(ctx, emulator.Command{Argv: []string{"inside", "pages", file, "/tmp/pages"}, Stdin: bytes.NewReader(selection), Stderr: s.Output()}); err != nil {
		return nil, err
	}
	local := filepath.Join(h.Dir, "pages")
	if err := h.Get(ctx, "/tmp/pages", local); err != nil {
		return nil, err
	}
	return os.ReadFile(local)
}

// differences are the pages whose digests differ, ascending.
func differences(a, b []byte) (differ []int, err error) {
	if len(a) != len(b) || len(a) == 0 {
		return nil, fmt.Errorf("%d pages in one, %d in the other", len(a)/8, len(b)/8)
	}
	for i := 0; i < len(a); i += 8 {
		if binary.LittleEndian.Uint64(a[i:]) != binary.LittleEndian.Uint64(b[i:]) {
			differ = append(differ, i/8)
		}
	}
	return differ, nil
}

// some is a list of pages for people.
func some(pages []int) string {
	return fmt.Sprintf("%d pages, such as %v", len(pages), pages[:min(20, len(pages))])
}
