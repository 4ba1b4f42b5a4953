package artifacts

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/pollux-ha/pollux/tools/emulated/emulator"
)

// QEMU is an emulator with what it loads into its machines.
type QEMU struct{ emulator.QEMU }

// Firmware is the path of a file that the emulator loads into machines.
func (q QEMU) Firmware(name string) (string, error) {
	for _, dir := range append(q.Share, "/usr/share/seabios", "/usr/share/qemu") {
		if found, err := filepath.EvalSymlinks(filepath.Join(dir, name)); err == nil {
			return found, nil
		}
	}
	return "", fmt.Errorf("%s has no %s", q.Binary, name)
}

// Emulator returns this machine's QEMU, or a newer one from Debian's backports, unpacked into the cache, if this one is
// too old; either as patched by injectOnce.
func Emulator(ctx context.Context) (QEMU, error) {
	q, err := newEnough(ctx)
	if err == nil {
		q.Binary, err = injectOnce(q.Binary)
	}
	return q, err
}

func newEnough(ctx context.Context) (QEMU, error) {
	const name = "qemu-system-x86_64"
	installed, err := Tool(name)
	if err != nil {
		return QEMU{}, err
	}
	own := QEMU{emulator.QEMU{Binary: installed}}
	if v, err := own.Major(ctx); err != nil || v >= emulator.MinQEMUVersion {
		return own, err
	}
	dir := Cached("qemu")
	q := QEMU{emulator.QEMU{Binary: dir + "/usr/bin/" + name, Share: []string{dir + "/usr/share/qemu", dir + "/usr/share/seabios"}}}
	err = Once(dir+".lock", func() error {
		if _, err := os.Stat(q.Binary); err == nil {
			return nil
		}
		options, err := backports(ctx, aptOptions)
		if err != nil {
			return err
		}
		return unpack(ctx, dir, options, func(tree string) error {
			v, err := emulator.QEMU{Binary: tree + "/usr/bin/" + name}.Major(ctx)
			if err == nil && v < emulator.MinQEMUVersion {
				err = fmt.Errorf("Debian's backports have version %d, and %d is needed", v, emulator.MinQEMUVersion)
			}
			return err
		}, "qemu-system-x86", "qemu-system-data", "seabios")
	})
	if err != nil {
		return QEMU{}, fmt.Errorf("emulator for the lab: %w", err)
	}
	return q, nil
}
