package artifacts

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A source in which every text to replace occurs once is patched; one that differs is refused, and the error reports
// where.
func TestPatchBochs(t *testing.T) {
	dir := t.TempDir()
	files := make(map[string]string)
	for _, m := range bochsPatches {
		files[m.file] += m.old + "\n"
	}
	write := func() {
		for name, text := range files {
			path := filepath.Join(dir, name)
			if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	write()
	if err := patchBochs(dir); err != nil {
		t.Fatal(err)
	}
	for _, m := range bochsPatches {
		b, err := os.ReadFile(filepath.Join(dir, m.file))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(b), m.new) {
			t.Errorf("%s does not have %q", m.file, m.new)
		}
	}
	last := bochsPatches[len(bochsPatches)-1]
	files[last.file] = "another version\n"
	write()
	if err := patchBochs(dir); err == nil || !strings.Contains(err.Error(), last.file) {
		t.Errorf("a source that is not known: %v", err)
	}
}
