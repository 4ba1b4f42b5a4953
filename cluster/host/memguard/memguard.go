// Package memguard configures a host so that its kernel neither swaps guest memory nor silently replaces damaged pages
// with zeros.
package memguard

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

// Guard protects the memory of the calling process and of those that it starts.
type Guard struct {
	root   string
	zeroes func() bool // ZeroesDamagedPages
}

// New returns the Guard of the host whose /proc and /sys are below root.
func New(root string) *Guard {
	g := &Guard{root: root}
	g.zeroes = sync.OnceValue(func() bool { return ZeroesDamagedPages(root) })
	return g
}

// Apply corrects any setting that is not as required, and returns an error if guest memory is not safe afterwards. It
// is cheap and meant to be repeated, because systemd and sysctl can undo the settings.
func (g *Guard) Apply() error {
	return errors.Join(g.preventZeroing(), g.preventSwapping())
}

// read returns a file's trimmed content, or "" if it can't be read.
func read(path ...string) string {
	b, _ := os.ReadFile(filepath.Join(path...))
	return strings.TrimSpace(string(b))
}

// write sets an existing control file.
func write(value string, path ...string) error {
	f, err := os.OpenFile(filepath.Join(path...), os.O_WRONLY|os.O_TRUNC, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(value)
	return errors.Join(err, f.Close())
}
