package sandbox

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

type memory []byte

func (m memory) WriteAt(p []byte, at int64) (int, error) { return copy(m[at:at+int64(len(p))], p), nil }

// A draft is like a file, and its original stays as it is until the changes are applied.
func TestDraft(t *testing.T) {
	const most = 4 * blockBytes
	rapid.Check(t, func(t *rapid.T) {
		place := rapid.OneOf(rapid.IntRange(0, most), rapid.SampledFrom([]int{blockBytes - 1, blockBytes, blockBytes + 1, most}))
		original := bytes.Repeat([]byte("abcdefg"), most)[:place.Draw(t, "size")]
		before, want := slices.Clone(original), slices.Clone(original)
		limits := Limits{Size: rapid.SampledFrom([]int64{0, most}).Draw(t, "limit"), Changed: most}
		d := NewDraft(bytes.NewReader(original), int64(len(original)), limits)
		resize := func(n int) { want = append(want, make([]byte, max(0, n-len(want)))...)[:n] }
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				at, p := place.Draw(t, "at"), bytes.Repeat([]byte{rapid.Byte().Draw(t, "byte")}, 1+place.Draw(t, "n")/2)
				fits := at+len(p) <= max(len(want), int(limits.Size))
				if _, err := d.WriteAt(p, int64(at)); (err == nil) != fits {
					t.Fatal(err)
				} else if fits {
					resize(max(len(want), at+len(p)))
					copy(want[at:], p)
				}
			},
			"truncate": func(t *rapid.T) {
				n := place.Draw(t, "n")
				if err := d.Truncate(int64(n)); (err == nil) != (limits.Size > 0 || n == len(want)) {
					t.Fatal(err)
				} else if err == nil {
					resize(n)
				}
			},
			"": func(t *rapid.T) {
				at := min(place.Draw(t, "from"), len(want))
				if got, err := io.ReadAll(io.NewSectionReader(d, int64(at), 2*most)); err != nil || !bytes.Equal(got, want[at:]) || d.Size() != int64(len(want)) {
					t.Fatalf("%d of %d bytes from %d on, or others: %v", len(got), len(want), at, err)
				}
			},
		})
		if !bytes.Equal(original, before) {
			t.Fatal("the original has changed")
		}
		if limits.Size == 0 {
			if err := d.Apply(memory(before)); err != nil || !bytes.Equal(before, want) {
				t.Fatalf("applied, it differs: %v", err)
			}
		}
	})
}

func TestDraftKeepsOnlyWhatDiffers(t *testing.T) {
	original := bytes.Repeat([]byte{7}, 3*blockBytes)
	d := NewDraft(bytes.NewReader(original), int64(len(original)), Limits{Changed: blockBytes})
	for _, c := range []struct {
		p    []byte
		at   int64
		fits bool
	}{{original, 0, true}, {[]byte{1}, 5, true}, {[]byte{2}, 6, true}, {[]byte{1}, blockBytes, false}} {
		if _, err := d.WriteAt(c.p, c.at); (err == nil) != c.fits {
			t.Errorf("%d bytes at %d: %v", len(c.p), c.at, err)
		}
	}
	short := NewDraft(bytes.NewReader(original), 4*blockBytes, Limits{})
	if _, err := short.ReadAt(make([]byte, 1), 3*blockBytes); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("an original that is too short: %v", err)
	}
}
