package restic

import (
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore"
	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/cluster/host/disks"
	"github.com/pollux-ha/pollux/cluster/raftstate"
	"github.com/pollux-ha/pollux/storage/fsproxy"
	"github.com/pollux-ha/pollux/storage/hostfile"
	"github.com/pollux-ha/pollux/tests/parts"
)

// BenchmarkRestore takes turns with restic at restoring an encrypted disk until it is durable, and reports the medians.
func BenchmarkRestore(b *testing.B) {
	parts.Need(b, "restic")
	const size = 1 << 30
	b.Chdir(b.TempDir())
	b.Setenv("RESTIC_REPOSITORY", "repository")
	b.Setenv("RESTIC_CACHE_DIR", b.TempDir())
	b.Setenv("RESTIC_PASSWORD", "benchmark")
	shell := func(script string) {
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			b.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	disk, chain := backupstoretest.Must(os.Create("disk")), backupstoretest.New(b)
	defer disk.Close()
	backupstoretest.Must(io.CopyN(disk, rand.NewChaCha8([32]byte{}), size))
	chain.Add(b, "disk")
	shell("restic init; restic backup disk")
	seconds := map[string][]float64{}
	measure := func(name string, restore func()) {
		shell("mkdir out; sync -f .")
		began := time.Now()
		restore()
		seconds[name] = append(seconds[name], time.Since(began).Seconds())
		shell("cmp disk out/disk; rm -r out")
	}
	for b.Loop() {
		measure("restic", func() { shell("restic restore latest --target out; sync out/disk") })
		measure("pollux", func() {
			dir := backupstoretest.Must(fsproxy.Open(b.Context(), hostfile.Targets{}, chain.Dir)) // as the daemon does
			defer dir.Close()
			w := backupstoretest.Must(backupstore.OpenBackup(dir, "ehr", 0, chain.Keys))
			defer w.Close()
			backupstoretest.Check(disks.Create(b.Context(), "out/disk", raftstate.Spec{Disks: []raftstate.DiskSpec{{SizeBytes: size}}}, 0, w.Disks["disk0"], func(int64) {}))
		})
	}
	median := func(name string) float64 { return slices.Sorted(slices.Values(seconds[name]))[len(seconds[name])/2] }
	b.Logf("seconds: %.2f", [][]float64{seconds["pollux"], seconds["restic"]})
	b.ReportMetric(size>>20/median("pollux"), "pollux-MiB/s")
	b.ReportMetric(size>>20/median("restic"), "restic-MiB/s")
	b.ReportMetric(median("restic")/median("pollux"), "speedup")
}
