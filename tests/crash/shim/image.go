package shim

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Sector is what a disk writes as a whole, in bytes.
const Sector = 512

// Loss decides what becomes of operations that were not durable when the power went.
type Loss interface {
	// Name reports whether operation i, which changed a directory, is there.
	Name(i int) bool
	// Size reports whether operation i's change of its file's size is there.
	Size(i int) bool
	// Sector reports whether the n-th sector of what operation i changed in its file is there.
	Sector(i, n int) bool
}

// Image is what a loss of power has left: the root directory.
type Image struct {
	root  uint64
	names map[uint64]map[string]uint64
	files map[uint64]*body
}

// Durable reports for each of the first n operations whether it was durable then.
func (t Tape) Durable(n int) []bool {
	synced := map[uint64]bool{}
	out := make([]bool, n)
	for i := n - 1; i >= 0; i-- {
		switch o := &t[i]; {
		case o.Kind == Sync || o.Kind == SyncDir:
			synced[o.Node], out[i] = true, true
		case o.Kind == Rename:
			out[i] = synced[o.Dir] || synced[o.NewDir]
		case o.isNames():
			out[i] = synced[o.Dir]
		case o.isData():
			out[i] = synced[o.Node]
		default:
			out[i] = true
		}
	}
	return out
}

// After is what is left where the power goes after the first n operations.
func (t Tape) After(n int, loss Loss) *Image {
	img := &Image{root: rootNode, names: map[uint64]map[string]uint64{}, files: map[uint64]*body{}}
	durable := t.Durable(n)
	for i := range t[:n] {
		o := &t[i]
		switch {
		case o.isData():
			sector := func(n int) bool { return loss.Sector(i, n) }
			if durable[i] {
				sector = nil
			}
			img.data(o, func() bool { return durable[i] || loss.Size(i) }, sector)
		case o.isNames() && (durable[i] || loss.Name(i)):
			img.name(o)
		}
	}
	return img
}

func (m *Image) file(node uint64) *body {
	c := m.files[node]
	if c == nil {
		c = &body{}
		m.files[node] = c
	}
	return c
}

// data changes a file's content; sector is nil where all of it is there.
func (m *Image) data(o *Op, size func() bool, sector func(n int) bool) {
	c := m.file(o.Node)
	switch o.Kind {
	case Resize:
		if size() {
			c.truncate(o.Len)
		}
		return
	case Allocate:
		if size() {
			c.size = max(c.size, o.Off+o.Len)
		}
		return
	}
	n := int64(len(o.Data))
	if o.Kind == Zero {
		n = o.Len
	}
	if o.Kind == Write && size() {
		c.size = max(c.size, o.Off+n)
	}
	change := func(at, end int64) {
		if o.Kind == Zero {
			c.zero(at, end-at)
		} else {
			c.write(o.Data[at-o.Off:end-o.Off], at)
		}
	}
	if sector == nil {
		change(o.Off, o.Off+n)
		return
	}
	for at, i := o.Off, 0; at < o.Off+n; i++ {
		end := min((at/Sector+1)*Sector, o.Off+n)
		if sector(i) {
			change(at, end)
		}
		at = end
	}
}

func (m *Image) dir(node uint64) map[string]uint64 {
	d := m.names[node]
	if d == nil {
		d = map[string]uint64{}
		m.names[node] = d
	}
	return d
}

func (m *Image) name(o *Op) {
	switch o.Kind {
	case Create:
		m.file(o.Node)
		m.dir(o.Dir)[o.Name] = o.Node
	case Mkdir:
		m.dir(o.Node)
		m.dir(o.Dir)[o.Name] = o.Node
	case Unlink:
		delete(m.dir(o.Dir), o.Name)
	case Rename:
		if d := m.dir(o.Dir); d[o.Name] == o.Node {
			delete(d, o.Name)
		}
		if o.Back != 0 {
			m.dir(o.Dir)[o.Name] = o.Back
		}
		m.dir(o.NewDir)[o.NewName] = o.Node
	}
}

// Write puts the image into an empty directory.
func (m *Image) Write(dir string) error { return m.write(m.root, dir) }

func (m *Image) write(node uint64, dir string) error {
	for _, name := range slices.Sorted(maps.Keys(m.names[node])) {
		n := m.names[node][name]
		path := filepath.Join(dir, name)
		c, ok := m.files[n]
		if !ok {
			if err := os.Mkdir(path, 0o700); err != nil {
				return fmt.Errorf("write an image: %w", err)
			}
			if err := m.write(n, path); err != nil {
				return err
			}
			continue
		}
		if err := os.WriteFile(path, c.bytes(), 0o600); err != nil {
			return fmt.Errorf("write an image: %w", err)
		}
	}
	return nil
}

// Key identifies an image: equal ones need to be checked only once.
func (m *Image) Key() string { return m.key(m.root) }

func (m *Image) key(node uint64) string {
	s := ""
	for _, name := range slices.Sorted(maps.Keys(m.names[node])) {
		n := m.names[node][name]
		if c, ok := m.files[n]; ok {
			s += fmt.Sprintf("%q%d:%x;", name, c.size, sum(c.bytes()))
			continue
		}
		s += fmt.Sprintf("%q{%s}", name, m.key(n))
	}
	return s
}

// File is what a file holds, by its path from the root; nil: it is not there.
func (m *Image) File(path string) []byte {
	at := m.root
	for name := range strings.SplitSeq(path, "/") {
		next, ok := m.names[at][name]
		if !ok {
			return nil
		}
		at = next
	}
	c := m.files[at]
	if c == nil {
		return nil
	}
	return c.bytes()
}
