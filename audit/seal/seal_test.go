package seal

import (
	"bytes"
	"crypto/ed25519"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/mod/sumdb/note"
	"golang.org/x/mod/sumdb/tlog"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// The tree is the one that tlog makes of all its hashes, and its proofs hold.
func TestTheTreeIsThatOfTlog(t *testing.T) {
	var tree Tree
	var stored []tlog.Hash
	var lines []byte
	roots := []tlog.Hash{tree.Root()}
	all := tlog.HashReaderFunc(func(indexes []int64) (hashes []tlog.Hash, _ error) {
		for _, i := range indexes {
			hashes = append(hashes, stored[i])
		}
		return hashes, nil
	})
	streamed := Hashes(func(yield func([]byte, error) bool) { Records(bytes.NewReader(lines))(yield) })
	for n := range int64(40) {
		if want := must(tlog.TreeHash(n, all)); tree.Root() != want {
			t.Fatalf("%d records: %v, want %v", n, tree.Root(), want)
		}
		record := fmt.Appendf(nil, "record %d\r", n)
		stored, lines = append(stored, must(tlog.StoredHashes(n, record, all))...), append(append(lines, record...), '\n')
		before := tree.Clone()
		tree.Add(record)
		if roots = append(roots, tree.Root()); before.Root() != roots[n] {
			t.Fatalf("the clone of %d records has changed", n)
		}
		for old := int64(1); old <= n; old++ {
			if err := tlog.CheckTree(must(tlog.ProveTree(n+1, old, streamed)), n+1, tree.Root(), old, roots[old]); err != nil {
				t.Fatalf("from %d to %d: %v", old, n+1, err)
			}
		}
	}
}

func signedHead() (a, b *Signer, h Head) {
	a, b = NewSigner("c1", "a", [32]byte{1}), NewSigner("c1", "b", [32]byte{2})
	var tree Tree
	tree.Add([]byte("one"))
	h = a.SignHead(a.Log(Events, 1), &tree)
	return a, b, h.With(b.Cosign(h, time.Unix(1679315147, 0)))
}

// Other programs read heads with the keys as printed, following c2sp.org/tlog-cosignature.
func TestHeadsAreStandard(t *testing.T) {
	a, b, h := signedHead()
	n := must(note.Open(h.Bytes(), note.VerifierList(must(note.NewVerifier(a.String())))))
	if want := fmt.Sprintf("pollux/c1/a/%08x/events/1\n1\n%v\n", a.ID(), tlog.RecordHash([]byte("one"))); n.Text != want {
		t.Errorf("%q, want %q", n.Text, want)
	}
	raw := must(base64.StdEncoding.DecodeString(n.UnverifiedSigs[0].Base64))
	if !bytes.Equal(raw[4:12], []byte{0, 0, 0, 0, 0x64, 0x18, 0x50, 0xcb}) || !ed25519.Verify(b.public[:], []byte("cosignature/v1\ntime 1679315147\n"+n.Text), raw[12:]) {
		t.Errorf("the cosignature is %x", raw)
	}
}

func TestWhoMayCosign(t *testing.T) {
	a, b, h := signedHead()
	sameName, c := NewSigner("c1", "a", [32]byte{3}), NewSigner("c1", "c", [32]byte{4})
	other := h
	other.Text = strings.Replace(h.Text, "\n1\n", "\n2\n", 1)
	h = h.With(a.Cosign(h, time.Time{}), sameName.Cosign(h, time.Time{}), c.Cosign(other, time.Time{}), b.Cosign(h, time.Now()))
	if kept, by := h.Cosigners([]Key{a.Key, sameName.Key, b.Key, c.Key}); len(kept.Sigs) != 2 || !slices.Equal(by, []Cosigner{{b.Key, time.Unix(1679315147, 0).UTC()}}) {
		t.Errorf("%+v", by)
	}
}

// What is read is written in the same way, and nothing but what was signed passes for it.
func FuzzHeads(f *testing.F) {
	a, b, good := signedHead()
	f.Add(good.Bytes())
	f.Add([]byte(a.String()))
	f.Add(bytes.Replace(good.Bytes(), []byte("\n1\n"), []byte("\n+1\n"), 1))
	f.Fuzz(func(t *testing.T, text []byte) {
		if k, err := ParseKey(string(text)); err == nil && k.String() != string(text) {
			t.Errorf("the key is %v", k)
		}
		ParseHeads(good.Log, text)
		h, err := ParseHead(text)
		if err != nil {
			return
		}
		if _, by := h.Cosigners([]Key{b.Key}); !bytes.Equal(h.Bytes(), text) || (a.HasSigned(h.Signed) || len(by) > 0) && h.Point != good.Point {
			t.Errorf("it is read as %+v", h)
		}
	})
}
