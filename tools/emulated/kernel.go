package emulated

import (
	"bytes"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

// Kernel is a Linux kernel of a distribution, with its modules.
type Kernel struct {
	Image   string            // its vmlinuz
	Release string            // as printed by uname -r
	modules map[string]string // module files, by normalized name
	builtin map[string]bool

	mu       sync.Mutex
	unpacked map[string][]byte // cache of read, by file
}

// OpenKernel indexes the kernel that is installed in a directory tree.
func OpenKernel(tree, release string) (*Kernel, error) {
	k := &Kernel{Image: filepath.Join(tree, "boot/vmlinuz-"+release), Release: release,
		modules: make(map[string]string), builtin: make(map[string]bool), unpacked: make(map[string][]byte)}
	dir := filepath.Join(tree, "lib/modules", release)
	list, err := os.ReadFile(filepath.Join(dir, "modules.builtin"))
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(list)) {
		k.builtin[NormalizeModuleName(strings.TrimSuffix(filepath.Base(strings.TrimSpace(line)), ".ko"))] = true
	}
	return k, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if name, packing, ok := strings.Cut(filepath.Base(path), ".ko"); ok && (packing == "" || unpackers[packing] != nil) {
			k.modules[NormalizeModuleName(name)] = path
		}
		return err
	})
}

// NormalizeModuleName replaces dashes with underscores, which are equivalent in module names.
func NormalizeModuleName(name string) string { return strings.ReplaceAll(name, "-", "_") }

// Modules returns the files of the named modules and of their dependencies, in load order. An unpacked package has no
// modules.dep, so the dependencies come from each module's .modinfo section.
func (k *Kernel) Modules(names ...string) ([]string, error) {
	var order []string
	seen := make(map[string]bool)
	var want func(name string) error
	want = func(name string) error {
		name = NormalizeModuleName(name)
		if seen[name] || k.builtin[name] {
			return nil
		}
		seen[name] = true
		file, ok := k.modules[name]
		if !ok {
			return fmt.Errorf("kernel %s has no module %s", k.Release, name)
		}
		needs, err := k.dependencies(file)
		if err != nil {
			return err
		}
		for _, n := range needs {
			if err := want(n); err != nil {
				return err
			}
		}
		order = append(order, file)
		return nil
	}
	for _, n := range names {
		if err := want(n); err != nil {
			return nil, err
		}
	}
	return order, nil
}

// read returns a decompressed module. It caches the result, because decompressing is slow and each module is needed
// more than once.
func (k *Kernel) read(file string) ([]byte, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if module, ok := k.unpacked[file]; ok {
		return module, nil
	}
	module, err := readModule(file)
	if err != nil {
		return nil, fmt.Errorf("module %s: %w", file, err)
	}
	k.unpacked[file] = module
	return module, nil
}

func (k *Kernel) dependencies(file string) ([]string, error) {
	module, err := k.read(file)
	if err != nil {
		return nil, err
	}
	f, err := elf.NewFile(bytes.NewReader(module))
	if err != nil {
		return nil, fmt.Errorf("module %s: %w", file, err)
	}
	s := f.Section(".modinfo")
	if s == nil {
		return nil, fmt.Errorf("module %s has no .modinfo section", file)
	}
	info, err := s.Data()
	if err != nil {
		return nil, err
	}
	for line := range bytes.SplitSeq(info, []byte{0}) {
		if list, ok := bytes.CutPrefix(line, []byte("depends=")); ok && len(list) > 0 {
			return strings.Split(string(list), ","), nil
		}
	}
	return nil, nil
}

// maxModuleBytes bounds the size of a decompressed module. The largest, GPU drivers, have 20 MB.
const maxModuleBytes = 64 << 20

// unpackers maps the suffix after ".ko" to a decompressor, for the formats that distributions use.
var unpackers = map[string]func(io.Reader) (io.Reader, error){
	".xz": func(r io.Reader) (io.Reader, error) { return xz.NewReader(r) },
	".zst": func(r io.Reader) (io.Reader, error) {
		d, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
		return d, err
	},
}

// readModule reads and decompresses a module.
func readModule(file string) ([]byte, error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var r io.Reader = f
	if unpack := unpackers[filepath.Ext(file)]; unpack != nil {
		if r, err = unpack(f); err != nil {
			return nil, err
		}
	}
	b, err := io.ReadAll(io.LimitReader(r, maxModuleBytes+1))
	if err == nil && len(b) > maxModuleBytes {
		err = errors.New("it is too large for a module")
	}
	return b, err
}
