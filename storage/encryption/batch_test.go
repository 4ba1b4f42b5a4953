package encryption

import (
	"bytes"
	"crypto/rand"
	"io"
	"testing"
)

type countedFile struct {
	io.ReaderAt
	reads int
}

func (f *countedFile) ReadAt(p []byte, off int64) (int, error) {
	f.reads++
	return f.ReaderAt.ReadAt(p, off)
}

func TestALargeReadIsOneRequest(t *testing.T) {
	keys, _ := Parse(NewKey())
	for _, size := range []int{5 * plainChunk, 5*plainChunk + 7} {
		var sealed bytes.Buffer
		want := make([]byte, size)
		rand.Read(want)
		keys.Public()[0].Write(&sealed, func(w io.Writer) error { _, err := w.Write(want); return err })
		f := &countedFile{ReaderAt: bytes.NewReader(sealed.Bytes())}
		r, _, err := keys.Open(f, int64(sealed.Len()))
		if err != nil {
			t.Fatal(err)
		}
		for _, span := range [][2]int{{0, 2 * plainChunk}, {plainChunk + 1, size}} {
			got, before := make([]byte, span[1]-span[0]), f.reads
			if _, err := r.ReadAt(got, int64(span[0])); err != nil || f.reads != before+1 || !bytes.Equal(got, want[span[0]:span[1]]) {
				t.Errorf("%v of %d bytes: %d requests, %v", span, size, f.reads-before, err)
			}
		}
	}
}
