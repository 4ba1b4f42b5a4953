package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/cluster/images"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tools/demo"
)

// probingQEMU stands in for a qemu-img that an image has taken over. It reports what it can do as its error message.
// The real one answers the plan's query, so that the import reaches the conversion.
const probingQEMU = `#!/bin/bash
[ "$1" != map ] || exec %s "$@"
can=
for f in %s /proc/1/root; do [ -e $f ] && can+=" see $f"; done
for f in /.pollux-image/* /usr/bin /self/pollux /; do [ -w $f ] && can+=" write $f"; done
(: </dev/tcp/%s) 2>/dev/null && can+=" connect"
echo "user $(id -u), groups $(id -G), $(ulimit -d) KiB, reads $(head -c 3 /.pollux-image/*), can:$can." >&2
exit 1
`

// An upload is converted by a process that can reach neither the cluster's keys nor another guest's disk.
func TestImportIsSandboxed(t *testing.T) {
	qemuImg, err := exec.LookPath("qemu-img")
	if err != nil {
		t.Skip("needs qemu-img")
	}
	needRoot(t, "the sandbox changes its user")
	if !session(t) {
		return
	}
	l := &large{Stage: newStageWith(t, demo.Options{NoGuest: true}), t: t}
	ctx, a := t.Context(), l.Node("a")
	raw, image, data := filepath.Join(l.Lab.Dir, "raw"), filepath.Join(l.Lab.Dir, "disk.qcow2"), bytes.Repeat([]byte("records "), 1<<17)
	l.must(os.WriteFile(raw, data, 0o600))
	l.must(exec.CommandContext(ctx, qemuImg, "convert", "-c", "-f", "raw", "-O", "qcow2", raw, image).Run())
	_, err = a.Command(ctx, "", "image", "upload", image)
	l.must(err)

	request := console.ImportImageRequest{Guest: largeGuest, ImportOptions: images.ImportOptions{MemoryBytes: 512 << 20}}
	_, err = a.Client().ImportImage(ctx, "disk.qcow2", request)
	l.must(err)
	l.await("the guest", func() bool { _, err := a.Client().Guest(ctx, largeGuest); return err == nil })
	var st unix.Stat_t
	l.must(unix.Lstat(l.disk("a"), &st))
	if got, err := os.ReadFile(l.disk("a")); !bytes.Equal(got, data) || st.Uid != 0 || st.Mode != unix.S_IFREG|0o600 {
		t.Errorf("the disk has %d bytes, owner %d and mode %o: %v", len(got), st.Uid, st.Mode, err)
	}

	// File permissions are not what keeps it out.
	secrets := []string{a.Config.PKIDir() + "/ca.key", a.Config.PKIDir() + "/host.key", l.disk("a")}
	for _, path := range secrets {
		for ; strings.HasPrefix(path, l.Lab.Dir); path = filepath.Dir(path) {
			l.must(os.Chmod(path, 0o755))
		}
	}
	// The stand-in is installed only in the host's own mount namespace.
	upper := filepath.Join(l.Lab.Dir, "usr")
	l.must(os.MkdirAll(upper+"/local/sbin", 0o755))
	script := fmt.Sprintf(probingQEMU, qemuImg, strings.Join(secrets, " "), strings.Replace(a.Config.ClusterAddress, ":", "/", 1))
	l.must(os.WriteFile(upper+"/local/sbin/qemu-img", []byte(script), 0o755))
	mount, err := a.Run("mount.log", "/bin/mount", "-t", "overlay", "-o", "lowerdir="+upper+":/usr", "overlay", "/usr")
	l.must(err)
	<-mount.Done()
	request.Guest = "second"
	_, err = a.Client().ImportImage(ctx, "disk.qcow2", request)
	l.must(err)
	var task console.Task
	l.await("the end of the import", func() bool {
		all, err := a.Client().Tasks(ctx, console.TasksQuery{})
		return err == nil && slices.ContainsFunc(all.Tasks, func(k console.Task) bool { task = k; return k.Guest == "second" && !k.Ended.IsZero() })
	})
	if want := "user 1899999999, groups 1899999999, 4194304 KiB, reads QFI, can:."; !strings.Contains(task.Detail, want) {
		t.Errorf("got %+v, want %q", task, want)
	}
}
