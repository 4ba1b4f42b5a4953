package released

import (
	"bytes"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/replica/memimage"
)

// A guest may be suspended for the very purpose of upgrading its hosts. testdata/memory-1.img has the first format: 1 MiB of memory, of which pages
// 0, 1 and 254 are filled with their number plus one.
func TestSavedMemoryIsRead(t *testing.T) {
	const page = 4096
	want := make([]byte, 256*page)
	for _, n := range []int{0, 1, 254} {
		copy(want[n*page:], bytes.Repeat([]byte{byte(n + 1)}, page))
	}
	got := make([]byte, len(want))
	imageIdentity := memimage.Identity{Guest: "ehr", Term: 7, MemoryBytes: 1 << 20, Disks: []string{"1048576 bytes, changed 1767323045000000006"}}
	h, err := memimage.Read(bytes.NewReader(read(t, "testdata/memory-1.img")), imageIdentity, got, func(uint64) error { return nil })
	if err != nil || !bytes.Equal(got, want) || string(h.State) != "vCPUs and devices" || !h.Stood.Equal(time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)) {
		t.Errorf("%+v, %v; the memory is as it was: %t", h, err, bytes.Equal(got, want))
	}
}
