package images

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// WriteMBR copies the image's disk to path as one that boots only with a BIOS: an MBR with one partition, and GRUB in the gap before it.
// grub is the directory with GRUB's modules for a BIOS.
func (img Image) WriteMBR(ctx context.Context, path, grub string) error {
	if err := run(ctx, "cp", "--sparse=always", img.Disk, path); err != nil {
		return err
	}
	core := path + ".core"
	defer os.Remove(core)
	if err := run(ctx, "grub-mkimage", "-d", grub, "-O", "i386-pc", "-o", core, "-p", "(hd0,msdos1)/boot/grub",
		"biosdisk", "part_msdos", "ext2", "normal", "linux", "serial", "terminal", "echo"); err != nil {
		return err
	}
	boot, err := os.ReadFile(filepath.Join(grub, "boot.img"))
	if err != nil {
		return err
	}
	rest, err := os.ReadFile(core)
	if err != nil {
		return err
	}
	const bootCode = 440 // bytes of an MBR
	head := make([]byte, rootStart)
	copy(head, boot[:bootCode])
	copy(head[sector:], rest)
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, first := f.WriteAt(head, 0)
	_, last := f.WriteAt(make([]byte, gptReserve), diskBytes-gptReserve)
	if err := errors.Join(first, last, f.Close()); err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "/usr/sbin/sfdisk", "-q", "--no-reread", "--no-tell-kernel", "--wipe", "never", path)
	cmd.Stdin = strings.NewReader(fmt.Sprintf("label: dos\nstart=%d, size=%d, type=83, bootable\n", rootStart/sector, rootBytes/sector))
	return runCommand(cmd)
}
