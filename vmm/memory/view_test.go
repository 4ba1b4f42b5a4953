package memory

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// mappings counts the process's mappings of the RAM file.
func mappings(t *testing.T, r *RAM) int {
	t.Helper()
	var st unix.Stat_t
	maps, err := os.ReadFile("/proc/self/maps")
	must(t, err, unix.Fstat(r.fd, &st))
	return len(regexp.MustCompile(fmt.Sprintf(` %d +/memfd:`, st.Ino)).FindAll(maps, -1))
}

func TestUnbranchFreesTheOldViewLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRAM(t, 3*unmapChunkBytes)
		must(t, r.SplitImage(), r.Branch())
		if time.Sleep(time.Second); r.immovable {
			t.Log("this kernel can't move the view")
		}
		last := r.Pages() - 1
		r.Page(0)[0], r.Page(last)[0] = 1, 2
		must(t, r.Merge(setOf(r, last)), r.Unbranch())
		if n := mappings(t, r); n != 3 && !r.immovable {
			t.Errorf("%d mappings, want the image, the view and the old view", n)
		}
		time.Sleep(time.Second)
		if n := mappings(t, r); n != 2 {
			t.Errorf("%d mappings are left, want the image and the view", n)
		}
		if r.Page(last)[1] = 3; r.Page(0)[0] != 0 || !bytes.Equal(r.Image().Page(last)[:2], []byte{2, 3}) {
			t.Error("the view is not the merged image")
		}
	})
}
