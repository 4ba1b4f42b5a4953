package checkpoint

import (
	"bytes"
	"fmt"
	"testing"
)

// givingImage is an image that notes what was given back.
type givingImage struct {
	mem   []byte
	given []string
	fails bool
}

func (g *givingImage) Pages() int { return len(g.mem) / PageSize }

func (g *givingImage) Page(i int) []byte { return g.mem[i*PageSize : (i+1)*PageSize] }

func (g *givingImage) DiscardPages(first, n int) error {
	if g.fails {
		return fmt.Errorf("not today")
	}
	g.given = append(g.given, fmt.Sprintf("%d+%d", first, n))
	clear(g.mem[first*PageSize : (first+n)*PageSize])
	return nil
}

// TestZeroPagesAreGivenBack: an epoch with many zero pages takes no memory on its way, and leaves none
// behind.
func TestZeroPagesAreGivenBack(t *testing.T) {
	const pages = 4096
	ep := &Epoch{Number: 1, Term: 1, State: []byte("state...")}
	// In a synchronization page 40 was copied with content; then the guest gave it back.
	ep.Background = []Page{{Index: 40, Data: bytes.Repeat([]byte{4}, PageSize)}}
	for p := uint32(32); p < 2000; p++ {
		if p == 1000 {
			ep.Pages, ep.Data = append(ep.Pages, p), append(ep.Data, bytes.Repeat([]byte{7}, PageSize)...)
			continue
		}
		ep.Zero = append(ep.Zero, p)
	}
	ep.Zero = append(ep.Zero, 3000, 3001)
	for _, fails := range []bool{false, true} {
		var wire bytes.Buffer
		e := NewEncoder(EncoderConfig{CachePages: 64})
		if _, err := e.Encode(NewWriter(&wire), ep); err != nil {
			t.Fatal(err)
		}
		if wire.Len() > 16<<10 {
			t.Errorf("%d bytes on the wire", wire.Len())
		}
		image := &givingImage{mem: bytes.Repeat([]byte{1}, pages*PageSize), fails: fails}
		m, err := NewReader(&wire, image, DefaultLimits()).Next()
		if err != nil {
			t.Fatal(err)
		}
		s := m.(*Staged)
		if s.PageCount() != 1971 || len(s.blocks) != 1 {
			t.Errorf("%d pages in %d blocks", s.PageCount(), len(s.blocks))
		}
		s.Apply(image)
		s.Release()
		for p := range pages {
			want := byte(1)
			switch {
			case p == 1000:
				want = 7
			case p >= 32 && p < 2000, p == 3000, p == 3001:
				want = 0
			}
			if n := bytes.Count(image.Page(p), []byte{want}); n != PageSize {
				t.Fatalf("page %d: %d bytes are %d", p, n, want)
			}
		}
		if got := fmt.Sprint(image.given); !fails && got != "[32+968 1001+999]" {
			t.Errorf("given back: %s", got)
		}
	}
}

// countingReader checks between any two reads whether an epoch that no output waits for is in progress.
type countingReader struct {
	*bytes.Buffer
	reader    *Reader
	unhurried int
}

func (c *countingReader) Read(p []byte) (int, error) {
	if c.reader.IsBulkSync() {
		c.unhurried++
	}
	return c.Buffer.Read(p)
}

// An epoch that no output waits for arrives in small batches and is applied in small pieces, so the receiver can pause
// between them.
func TestAnUnhurriedEpochComesInPieces(t *testing.T) {
	const pages = 1000
	for _, flags := range []Flags{FlagSyncing, 0} {
		ep := &Epoch{Number: 1, Term: 1, Flags: flags, State: []byte("state...")}
		for p := range uint32(pages) {
			ep.Pages = append(ep.Pages, p)
			ep.Data = append(ep.Data, bytes.Repeat([]byte{byte(p%251 + 1)}, PageSize)...)
		}
		var wire countingReader
		wire.Buffer = new(bytes.Buffer)
		if _, err := NewEncoder(EncoderConfig{CachePages: 64}).Encode(NewWriter(wire.Buffer), ep); err != nil {
			t.Fatal(err)
		}
		image := newImage(pages)
		wire.reader = NewReader(&wire, image, DefaultLimits())
		m, err := wire.reader.Next()
		if err != nil {
			t.Fatal(err)
		}
		if least := (pages - maxSmallEpochPages) / smallBatchPages; flags == 0 && wire.unhurried > 0 || flags != 0 && wire.unhurried < least {
			t.Errorf("flags %d: the epoch was not urgent between %d reads", flags, wire.unhurried)
		}
		s, pieces := m.(*Staged), 0
		s.Yield = func() { pieces++ }
		s.Apply(image)
		if !bytes.Equal(image, ep.Data) {
			t.Error("the image is not what was sent")
		}
		if pieces < pages/applyBatchPages {
			t.Errorf("%d pages are applied in %d pieces", pages, pieces)
		}
	}
}
