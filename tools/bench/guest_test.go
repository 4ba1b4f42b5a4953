package bench

import (
	"bytes"
	"context"
	"io"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/checkpoint"
	"github.com/pollux-ha/pollux/tests/kvmtest"
)

func newBench() *bench {
	return &bench{report: newReport("dev"), quick: true, progress: io.Discard, began: time.Now()}
}

// The measurement covers what it claims to: the stated number of pages, received as they were sent. No figure is
// evaluated here.
func TestInProcessRows(t *testing.T) {
	if err := kvmtest.Check(); err != nil {
		t.Skipf("needs /dev/kvm: %v", err)
	}
	b := newBench()
	what, err := selected([]string{"P1", "P5"})
	if err != nil {
		t.Fatal(err)
	}
	if err := b.run(t.Context(), what); err != nil {
		t.Fatal(err)
	}
	for _, r := range b.report.Rows {
		if r.Samples == 0 || r.Value <= 0 || r.Ratio == nil || len(r.Phases) == 0 {
			t.Errorf("%s, %s lacks something: %+v", r.ID, r.Case, r)
		}
	}
	if len(b.report.Rows) != 7 {
		t.Errorf("%d rows", len(b.report.Rows))
	}
}

// A guest becomes protected while it works, with all that it has in memory. No figure is evaluated here.
func TestInitialSync(t *testing.T) {
	if err := kvmtest.Check(); err != nil {
		t.Skipf("needs /dev/kvm: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute) // an emulated host beside other work is slow
	defer cancel()
	f, err := syncOnce(ctx, 24<<20)
	if err != nil {
		t.Fatal(err)
	}
	if f.took <= 0 || f.copied <= 0 || f.cpuTime <= 0 || f.solo.units == 0 || f.duringSync.units == 0 {
		t.Errorf("measured %+v", f)
	}
}

func TestStreamDelivers(t *testing.T) {
	s, err := newStream(t.Context(), 16)
	if err != nil {
		t.Fatal(err)
	}
	page := bytes.Repeat([]byte{7}, checkpoint.PageSize)
	sent, err := s.send(&checkpoint.Epoch{Number: 1, Term: 1, Pages: []uint32{3}, Data: page, State: []byte("state")})
	if err != nil {
		t.Fatal(err)
	}
	// TLS adds to the frames and takes nothing away.
	if sent.wireBytes <= sent.stats.WireBytes {
		t.Errorf("%d bytes on the wire for %d bytes of frames", sent.wireBytes, sent.stats.WireBytes)
	}
	if err := s.close(); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(s.replica.Page(3), page) {
		t.Error("the page has not arrived")
	}
}
