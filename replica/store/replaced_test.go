package store

import (
	"archive/tar"
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/storage/cbt"
)

func TestRepairKeepsWhatItOverwrites(t *testing.T) {
	p := newStorePair(t)
	p.scrub()
	file := p.a.s.replaced.file
	p.a.must(file.Truncate(100)) // a torn entry
	archive := tar.NewReader(file)
	for i := range int64(2) {
		p.a.tamper(p.a.disk().Name(), badAt+i)
		want := p.a.data()[cbt.BlockBytes:][:cbt.BlockBytes]
		p.scrub()
		p.expect(p.a, true)
		h, err := archive.Next()
		p.a.must(err)
		if got, err := io.ReadAll(archive); !bytes.Equal(got, want) || !strings.Contains(h.Name, ".65536.") {
			t.Errorf("%s is not the overwritten block: %v", h.Name, err)
		}
	}
	p.a.must(file.Truncate(maxReplaced * replacedEntryBytes))
	p.a.rot()
	p.scrub()
	p.expect(p.a, true)
	if size, _ := file.Seek(0, io.SeekEnd); size != maxReplaced*replacedEntryBytes {
		t.Errorf("the full archive has grown to %d bytes", size)
	}
}
