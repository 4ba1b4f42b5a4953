// Package emulated runs the demo in an emulated host, for machines whose own KVM is missing or unsuitable.
package emulated

import (
	"bufio"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pollux-ha/pollux/tools/emulated/control"
)

// Host is what goes into an emulated host's initial RAM disk.
type Host struct {
	Kernel  *Kernel
	Modules []string // kernel modules in load order; each is preceded by its dependencies
	Init    string   // the init binary, which calls hostinit.Main
	Setup   control.Setup
	Files   map[string]string // local files, by their path in the host
	Dirs    []string          // in addition to the standard directories
	// PatchModule, if not nil, may modify each module. name is spelled with underscores.
	PatchModule func(name string, module []byte) ([]byte, error)
}

// Write writes the initial RAM disk to file.
func (h Host) Write(file string) (err error) {
	modules, err := h.Kernel.Modules(h.Modules...)
	if err != nil {
		return err
	}
	h.Setup.Seed = make([]byte, control.SeedBytes)
	if _, err := rand.Read(h.Setup.Seed); err != nil {
		return err
	}
	setup, err := json.Marshal(h.Setup)
	if err != nil {
		return err
	}
	f, err := os.Create(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	w := bufio.NewWriterSize(f, 1<<20)
	a := NewArchive(w)
	for _, dir := range []string{"/dev", "/proc", "/sys", "/tmp", "/run", "/etc", "/var/lib", "/var/tmp", "/root"} {
		a.Dir(dir)
	}
	for _, dir := range h.Dirs {
		a.Dir(dir)
	}
	a.Device("/dev/console", 5, 1)
	a.File("/init", h.Init)
	a.Bytes("/etc/passwd", 0o644, []byte("root:x:0:0:root:/:/bin/sh\n"))
	a.Bytes("/etc/group", 0o644, []byte("root:x:0:\n"))
	a.Bytes(control.SetupFile, 0o644, setup)
	for i, m := range modules {
		module, err := h.Kernel.read(m)
		if err != nil {
			return err
		}
		name, _, _ := strings.Cut(filepath.Base(m), ".")
		if h.PatchModule != nil {
			if module, err = h.PatchModule(NormalizeModuleName(name), module); err != nil {
				return err
			}
		}
		a.Bytes(fmt.Sprintf("/modules/%03d-%s.ko", i, name), 0o644, module)
	}
	for _, to := range sorted(h.Files) {
		a.File(to, h.Files[to])
	}
	return errors.Join(a.Close(), w.Flush())
}

func sorted(m map[string]string) []string { return slices.Sorted(maps.Keys(m)) }
