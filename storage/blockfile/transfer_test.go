package blockfile

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestTransfersMatchPackageOS(t *testing.T) {
	path := filepath.Join(t.TempDir(), "disk")
	results := func(read, write func(*os.File, []byte, int64) (int, error)) (all string) {
		for _, flags := range []int{os.O_CREATE | os.O_TRUNC | os.O_RDWR, os.O_RDONLY} {
			f, err := os.OpenFile(path, flags, 0o600)
			if err != nil {
				t.Fatal(err)
			}
			for range 2 { // open, then closed
				p := make([]byte, 8)
				all += fmt.Sprintln(write(f, []byte("data"), 2)) + fmt.Sprintln(read(f, p[:2], 3)) + fmt.Sprintln(read(f, p, 1)) + fmt.Sprintf("%q", p)
				f.Close()
			}
		}
		return all
	}
	want := results((*os.File).ReadAt, (*os.File).WriteAt)
	defer transfers.Store(0)
	for _, others := range []int32{0, 1 << 20} {
		transfers.Store(others)
		if got := results(ReadAt, WriteAt); got != want {
			t.Errorf("beside %d others: got\n%swant\n%s", others, got, want)
		}
	}
}
