package backupstore

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// The manual's command serves a backup over NBD: the whole disk, read-only, with the ranges that have changed since the backup before.
func TestOverNBD(t *testing.T) {
	for _, binary := range []string{"qemu-nbd", "nbdcopy", "nbdinfo"} {
		if _, err := exec.LookPath(binary); err != nil {
			t.Skip("needs " + binary + ": apt-get install qemu-utils libnbd-bin")
		}
	}
	dir := t.TempDir()
	disk := append(bytes.Repeat([]byte("data"), 8*ClusterBytes/4), make([]byte, 4*ClusterBytes)...)
	backup(t, dir, []string{"d"}, [][]byte{disk})
	disk[ClusterBytes+7], disk[10*ClusterBytes] = 1, 1
	clear(disk[4*ClusterBytes:][:ClusterBytes])
	backup(t, dir, []string{"d"}, [][]byte{disk})

	manual, err := os.ReadFile("../../../docs/backup.md")
	if err != nil {
		t.Fatal(err)
	}
	_, line, _ := strings.Cut(string(manual), "\n    qemu-nbd ")
	options, _, found := strings.Cut(line, " --socket=")
	if !found {
		t.Fatal("the manual has no such command")
	}
	socket := filepath.Join(dir, "nbd")
	server := exec.CommandContext(t.Context(), "qemu-nbd", append(strings.Fields(options), "--socket="+socket, filepath.Join(dir, "d.2.qcow2"))...)
	server.Stderr = t.Output()
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() }) // which was killed
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if c, err := net.Dial("unix", socket); err == nil {
			c.Close()
			break
		} else if time.Now().After(end) {
			t.Fatal(err)
		}
	}
	run := func(argv ...string) []byte {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Stderr = t.Output()
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%v: %v", argv, err)
		}
		return out
	}
	uri := "nbd+unix:///?socket=" + socket
	run("nbdinfo", "--is", "read-only", uri)
	if !bytes.Equal(run("nbdcopy", uri, "-"), disk) {
		t.Error("nbdcopy reads another disk")
	}
	var ranges []struct{ Offset, Length, Type int }
	if err := json.Unmarshal(run("nbdinfo", "--json", "--map=qemu:allocation-depth", uri), &ranges); err != nil {
		t.Fatal(err)
	}
	var changed []string
	for _, r := range ranges {
		if r.Type == 1 {
			changed = append(changed, fmt.Sprint(r.Offset/ClusterBytes, "+", r.Length/ClusterBytes))
		}
	}
	if want := []string{"1+1", "4+1", "10+1"}; !slices.Equal(changed, want) {
		t.Errorf("changed are the clusters %v, want %v", changed, want)
	}
}
