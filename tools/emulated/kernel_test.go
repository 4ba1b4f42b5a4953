package emulated

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

func write(t *testing.T, file string, content []byte) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, content, 0o644); err != nil {
		t.Fatal(err)
	}
}

// packed is a module as distributions pack it.
func packed(t *testing.T, packer func(io.Writer) (io.WriteCloser, error), module []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w, err := packer(&b)
	if err == nil {
		_, err = w.Write(module)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestModulesAreUnpacked(t *testing.T) {
	dir, module := t.TempDir(), bytes.Repeat([]byte("a module "), 1000)
	write(t, dir+"/tun.ko", module)
	write(t, dir+"/tun.ko.xz", packed(t, func(w io.Writer) (io.WriteCloser, error) { return xz.NewWriter(w) }, module))
	write(t, dir+"/tun.ko.zst", packed(t, func(w io.Writer) (io.WriteCloser, error) { return zstd.NewWriter(w) }, module))
	for _, name := range []string{"tun.ko", "tun.ko.xz", "tun.ko.zst"} {
		if got, err := readModule(filepath.Join(dir, name)); err != nil || !bytes.Equal(got, module) {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
	}
	write(t, dir+"/bad.ko.xz", module)
	if _, err := readModule(dir + "/bad.ko.xz"); err == nil {
		t.Error("what is not packed is unpacked")
	}
}

// A kernel is taken if it has the modules, the newest one first. Without any, a small one is proposed; beside others, one with all drivers.
func TestInstalledKernel(t *testing.T) {
	tree := t.TempDir()
	if k, pkg := installedKernel(tree, []string{"tun"}); k != nil || pkg != packageSmallKernel {
		t.Errorf("without a kernel: %v, %s", k, pkg)
	}
	install := func(release, builtin string) {
		write(t, tree+"/boot/vmlinuz-"+release, nil)
		write(t, tree+"/lib/modules/"+release+"/modules.builtin", []byte(builtin))
	}
	install("6.12.9-custom", "kernel/fs/ext4/ext4.ko\n")
	if k, pkg := installedKernel(tree, []string{"tun"}); k != nil || pkg != packageKernel {
		t.Errorf("beside a kernel without the module: %v, %s", k, pkg)
	}
	for _, release := range []string{"6.1.0-9-amd64", "6.1.0-35-amd64", "5.10.0-40-amd64"} {
		install(release, "kernel/drivers/net/tun.ko\n")
	}
	if k, _ := installedKernel(tree, []string{"tun"}); k == nil || k.Release != "6.1.0-35-amd64" {
		t.Errorf("%+v is taken", k)
	}
}
