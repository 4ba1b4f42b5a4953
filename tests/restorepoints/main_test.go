// Package restorepoints is a model-based test of backups, snapshots and restores on real daemons. See tests/README.md.
package restorepoints

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/tools/testbed"
)

var (
	binaryFlag = flag.String("points.program", "", "absolute path of the pollux binary")
	seeds      = flag.String("points.seeds", "1", "seeds, separated by spaces; each gets its own cluster")
	logs       = flag.String("points.logs", os.TempDir(), "directory for the log of each seed")
	steps      = flag.Int("points.steps", 10, "random steps for each seed")
	kinds      = flag.String("points.storage", "tmp", "kinds of storage, separated by spaces; the seeds get them in turn")
	parent     = flag.String("points.dir", "", "set by the test: where the storage is mounted")
	bulkDirs   = flag.String("points.bulk", "", "set by the test: each host's named storage")
)

func TestRestorePoints(t *testing.T) {
	if *binaryFlag == "" {
		t.Skip("needs a cluster of its own: make restore-points")
	}
	all := strings.Fields(*kinds)
	for i, word := range strings.Fields(*seeds) {
		kind := storage(all[i%len(all)])
		seed, err := strconv.ParseUint(word, 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		if testbed.InSession() {
			testbed.Binary, testbed.InitCommand = *binaryFlag, []string{"demo", "keeper"}
			newRun(t, seed, kind).play(*steps)
			return
		}
		t.Run(word, func(t *testing.T) {
			t.Parallel()
			log, err := os.Create(filepath.Join(*logs, word+".log"))
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			code, err := testbed.IsolateArgs(t.Context(), []string{"-test.v", "-test.run=^TestRestorePoints$",
				"-points.storage=" + string(kind), "-points.dir=" + kind.mount(t), "-points.bulk=" + kind.mountBulk(t),
				"-points.program=" + *binaryFlag, "-points.seeds=" + word, fmt.Sprint("-points.steps=", *steps)}, log)
			out, _ := os.ReadFile(log.Name())
			if err != nil || code != 0 {
				t.Fatalf("exit code %d (%v); %s ends with:\n%s", code, err, log.Name(), out[max(0, len(out)-8000):])
			}
		})
	}
}
