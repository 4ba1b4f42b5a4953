package main

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/pollux-ha/pollux/cluster/images"
)

func TestCollectDisksTakesOnlyPlainDisks(t *testing.T) {
	for name, create := range map[string]func(other, disk string) error{
		"file":    func(_, disk string) error { return os.WriteFile(disk, nil, 0o777|os.ModeSetuid) },
		"symlink": os.Symlink, "hard link": os.Link,
		"pipe":      func(_, disk string) error { return syscall.Mkfifo(disk, 0o600) },
		"directory": func(_, disk string) error { return os.Mkdir(disk, 0o700) },
	} {
		output, target := t.TempDir(), t.TempDir()+"/disks"
		if err := errors.Join(os.WriteFile(output+"/other", nil, 0o600), create(output+"/other", output+"/disk1.raw")); err != nil {
			t.Fatal(err)
		}
		err := collectDisks(output, target)
		taken, _ := os.ReadDir(target)
		if name != "file" {
			if err == nil || len(taken) > 0 {
				t.Errorf("%s: took %v: %v", name, taken, err)
			}
		} else if info, _ := os.Lstat(target + "/disk1.raw"); err != nil || len(taken) != 1 || info.Mode() != 0o600 {
			t.Errorf("took %v, %+v: %v", taken, info, err)
		}
	}
}

func TestSandboxPathsSpareTheImagesOwn(t *testing.T) {
	inside, back := sandboxPaths(images.ImportJob{File: "/library/a.qcow2"})
	const rest = " needs /input/image/output-qemu/base.qcow2"
	if got := back.Replace(inside.File + rest); got != "a.qcow2"+rest {
		t.Error(got)
	}
}
