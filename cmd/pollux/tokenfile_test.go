package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A token that can't be written once it has been made is not lost.
func TestATokenIsRescued(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	file, err := newTokenFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := file.f.Close(); err != nil {
		t.Fatal(err)
	}
	if file.f, err = os.Open(path); err != nil { // to read only
		t.Fatal(err)
	}
	var out bytes.Buffer
	if err := file.save("secret", &out); err == nil || !strings.Contains(err.Error(), "standard output") || out.String() != "secret\n" {
		t.Errorf("%v, printed %q", err, &out)
	}
}
