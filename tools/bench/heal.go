package bench

import (
	"bytes"
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/lincheck"
	"github.com/pollux-ha/pollux/vmm/guests/ledger"
	"github.com/pollux-ha/pollux/vmm/memory"
)

const (
	healTarget  = 2 // milliseconds
	healClients = 6
	// unusedPageTimeout is how long to wait for a repair before concluding that the guest does not use the page.
	unusedPageTimeout = 500 * time.Millisecond
)

// codePages returns the executable pages of the ledger guest, which it runs but never writes.
func codePages() (pages []int, err error) {
	f, err := elf.NewFile(bytes.NewReader(ledger.Image()))
	if err != nil {
		return nil, err
	}
	for _, p := range f.Progs {
		if p.Type == elf.PT_LOAD && p.Flags&elf.PF_X != 0 {
			for at := p.Paddr &^ (memory.PageSize - 1); at < p.Paddr+p.Filesz; at += memory.PageSize {
				pages = append(pages, int(at/memory.PageSize))
			}
		}
	}
	return pages, nil
}

// heals measures how long a guest stalls on a damaged code page until it continues with the replica's copy (P4h).
func (b *bench) heals(ctx context.Context) error {
	pages, err := codePages()
	if err != nil {
		return fmt.Errorf("find the guest's code: %w", err)
	}
	return b.withClients(ctx, healClients, "heal", func(s *demo.Stage, recorder *lincheck.Recorder) error {
		return b.heal(ctx, s, recorder, pages)
	})
}

func (b *bench) heal(ctx context.Context, s *demo.Stage, recorder *lincheck.Recorder, pages []int) error {
	var waits samples
	healed := func(more uint64) func(*ipc.Status) bool {
		return func(p *ipc.Status) bool { return p.Heals >= more }
	}
	last := uint64(0)
	for i, wanted, tries := 0, b.count(60, 15), 0; i < wanted; tries++ {
		if tries > 4*wanted {
			return errors.New("the guest uses too little of its code")
		}
		if err := recorder.AwaitReplies(ctx, recorder.Now(), healClients); err != nil {
			return err
		}
		page := pages[tries%len(pages)]
		begin := recorder.Now()
		if err := s.Damage(ctx, console.FaultRequest{Fault: "memory", Page: &page, Quiet: true}); err != nil {
			return err
		}
		waiting, cancel := context.WithTimeout(ctx, unusedPageTimeout)
		err := s.Await(waiting, "the page was repaired", healed(last+1))
		cancel()
		if err == nil {
			waits.addTime(recorder.LongestWait(begin, recorder.Now()))
			last, i = last+1, i+1
			continue
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		// The guest has not touched the page. Have it repaired anyway before damaging the next one.
		if err := s.Damage(ctx, console.FaultRequest{Fault: "memory", Page: &page}); err != nil {
			return err
		}
		waiting, cancel = context.WithTimeout(ctx, 10*time.Second)
		err = s.Await(waiting, "the page was repaired", healed(last+1))
		cancel()
		if err != nil {
			return err
		}
		last++
	}
	if p := s.Primary(); p != nil {
		h := p.TimingsUs["heal"]
		b.add(Row{
			ID: "P4h", Case: "a page of the running program", Unit: "ms", Value: round(h.P50 / 1000),
			P50: round(h.P50 / 1000), P90: round(h.P90 / 1000), P99: round(h.P99 / 1000), Samples: h.Samples,
		}.atMost(healTarget).withNote("from detection until the page is readable again, restored from the replica's last checkpoint"))
	}
	b.add(row("P4h", fmt.Sprintf("%d clients, the longest wait of any of them", healClients), "ms", waits).
		withNote("the longest time between two replies on one connection after the fault is injected, including client think time"))
	return nil
}
