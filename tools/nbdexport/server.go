package nbdexport

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// bitmap is the name of the bitmap of changes. Clients request it as qemu:dirty-bitmap:changed.
	bitmap = "changed"
	// maxMarkBytes limits the length of one qemu-io write command.
	maxMarkBytes = 1 << 30
	dialInterval = 10 * time.Millisecond
	maxStderr    = 500
)

// findTools returns an error that names the package to install if a QEMU tool is missing.
func findTools() error {
	for _, tool := range []string{"qemu-nbd", "qemu-img", "qemu-io"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("an export requires %s: apt-get install qemu-utils (Debian, Ubuntu), dnf install qemu-img (RHEL, Fedora)", tool)
		}
	}
	return nil
}

// runChild runs a process that ends with this one. It gets its own process group, so that Ctrl-C reaches only this
// process, which passes it on.
func runChild(cmd *exec.Cmd) error {
	runtime.LockOSThread() // Pdeathsig fires when the parent thread exits
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	return cmd.Run()
}

// runTool runs a QEMU tool in dir.
func runTool(ctx context.Context, dir string, prepare func(*exec.Cmd), argv ...string) error {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	if prepare != nil {
		prepare(cmd)
	}
	if err := runChild(cmd); err != nil {
		return fmt.Errorf("%s: %w: %s", argv[0], err, textfmt.Short(strings.TrimSpace(stderr.String()), maxStderr))
	}
	return nil
}

// makeOverlay creates an image with no data and a bitmap of the changed ranges. QEMU sets bits only for writes, so they
// go to a scratch image whose bitmap is then merged.
func makeOverlay(ctx context.Context, dir string, d Disk, changed []byteRange) (name string, err error) {
	name, scratch := "."+d.Name+".qcow2", "."+d.Name+".scratch"
	defer os.Remove(filepath.Join(dir, scratch))
	var writes bytes.Buffer
	for _, r := range changed {
		for at, end := r.Offset, r.Offset+r.Bytes; at < end; at += maxMarkBytes {
			fmt.Fprintln(&writes, "write -q -z", at, min(maxMarkBytes, end-at))
		}
	}
	size, unit := fmt.Sprint(d.Size), fmt.Sprint(backupstore.ClusterBytes)
	for _, argv := range [][]string{
		{"qemu-img", "create", "-f", "qcow2", "-o", "cluster_size=2M", scratch, size}, // large clusters keep the tables small for any disk size
		{"qemu-img", "create", "-f", "qcow2", "-o", "cluster_size=2M", name, size},
		{"qemu-img", "bitmap", "-f", "qcow2", "--add", "-g", unit, scratch, bitmap},
		{"qemu-io", "-f", "qcow2", "--cache=unsafe", scratch},
		{"qemu-img", "bitmap", "-f", "qcow2", "--add", "-g", unit, "--disable", "--merge", bitmap, "-b", scratch, "-F", "qcow2", name, bitmap},
	} {
		if err := runTool(ctx, dir, func(cmd *exec.Cmd) { cmd.Stdin = bytes.NewReader(writes.Bytes()) }, argv...); err != nil {
			return "", fmt.Errorf("create the bitmap of %s: %w", d.Name, err)
		}
	}
	return name, nil
}

// serveDisk serves a file under root on a socket until ctx is done. If there is an overlay, it also exports the
// overlay's bitmap.
func serveDisk(ctx context.Context, root *os.File, disk, overlay, socket string) error {
	file := "/proc/self/fd/3/" + disk
	argv := []string{"qemu-nbd", "--read-only", "--persistent", "--shared=0", "--socket", socket}
	if overlay == "" {
		argv = append(argv, "--format=raw", file)
	} else {
		argv = append(argv, "--bitmap", bitmap, "--image-opts", "driver=qcow2,file.filename="+overlay+",backing.driver=raw,backing.file.filename="+file)
	}
	return runTool(ctx, filepath.Dir(socket), func(cmd *exec.Cmd) { cmd.ExtraFiles = []*os.File{root} }, argv...)
}

// awaitServer waits for a server's greeting, because its socket exists before it has opened the disk.
func awaitServer(ctx context.Context, socket string) error {
	for throttle.Sleep(ctx, dialInterval) {
		conn, err := net.Dial("unix", socket)
		if err != nil {
			continue
		}
		stop := context.AfterFunc(ctx, func() { conn.Close() })
		_, err = io.ReadFull(conn, make([]byte, 1))
		stop()
		if conn.Close(); err == nil {
			return nil
		}
	}
	return context.Cause(ctx)
}
