package main

import (
	"bytes"
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/ipc"
	"github.com/pollux-ha/pollux/cluster/operations/tasks"
	"github.com/pollux-ha/pollux/console"
)

// A backup takes hours. The command waits for its end also where the daemon, or the host that makes it, does not answer for a while.
func TestABackupIsWaitedFor(t *testing.T) {
	defer func(every, silence time.Duration) { backupPollInterval, backupStatusTimeout = every, silence }(backupPollInterval, backupStatusTimeout)
	backupPollInterval = time.Millisecond
	withBackup := func(b *ipc.Backup) *console.Guest {
		if b != nil {
			b.Path = "/backup/today"
		}
		return &console.Guest{Processes: []console.Process{{Host: "a", Status: &ipc.Status{}}, {Host: "b", Status: &ipc.Status{Backup: b}}}}
	}
	silent := &console.Guest{Processes: []console.Process{{Host: "a", Status: &ipc.Status{}}}}
	for name, c := range map[string]struct {
		series   bool
		answers  []*console.Guest // returned in sequence, the last one repeatedly; nil: the daemon can't answer
		silence  time.Duration
		code     int
		wantText string
	}{
		"whole":    {false, []*console.Guest{nil, silent, withBackup(&ipc.Backup{}), withBackup(&ipc.Backup{Done: true})}, time.Minute, exitDone, "guest ehr: backed up to b:/backup/today"},
		"series":   {true, []*console.Guest{withBackup(&ipc.Backup{Done: true, Note: "ehr-disk0.1.qcow2: 5 MiB\nehr-vars.1.qcow2"})}, time.Minute, exitDone, "b:/backup/today\nehr-disk0.1.qcow2: 5 MiB\nehr-vars.1.qcow2\n"},
		"failed":   {false, []*console.Guest{withBackup(&ipc.Backup{Done: true, Error: "no space left"})}, time.Minute, exitFailed, "no space left"},
		"replaced": {false, []*console.Guest{withBackup(nil)}, time.Minute, exitFailed, "exited before the backup completed"},
		"moved":    {false, []*console.Guest{withBackup(&ipc.Backup{}), silent}, 0, exitDone, "backed up to b"},
		"gone":     {false, []*console.Guest{silent}, 0, exitFailed, "no backup status from b"},
	} {
		t.Run(name, func(t *testing.T) {
			backupStatusTimeout = c.silence
			socket := filepath.Join(t.TempDir(), "s")
			l, err := net.Listen("unix", socket)
			if err != nil {
				t.Fatal(err)
			}
			s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Content-Type", "application/json")
				if r.Method == http.MethodPost {
					var q console.BackupRequest
					if err := json.NewDecoder(r.Body).Decode(&q); err != nil || q.Directory != "/backup/today" || q.Series != c.series {
						t.Errorf("%+v, %v", q, err)
					}
					_ = json.NewEncoder(w).Encode(console.BackupBegun{Host: "b", Task: name})
					return
				}
				if strings.HasSuffix(r.URL.Path, "/tasks") {
					_ = json.NewEncoder(w).Encode(console.Tasks{Tasks: []console.Task{{ID: "moved", State: tasks.Done}, {ID: "replaced", State: tasks.Failed}}})
					return
				}
				g := c.answers[0]
				if len(c.answers) > 1 {
					c.answers = c.answers[1:]
				}
				if g == nil {
					w.WriteHeader(http.StatusServiceUnavailable)
					_ = json.NewEncoder(w).Encode(console.Errorf(console.CodeUnavailable, "the daemon begins"))
					return
				}
				_ = json.NewEncoder(w).Encode(g)
			})}
			go func() { _ = s.Serve(l) }()
			defer s.Close()
			p := &app{}
			root := p.rootCommand()
			var out bytes.Buffer
			root.SetOut(&out)
			root.SetErr(&out)
			args := []string{"--socket", socket, "guest", "backup", "ehr", "/backup/today/"}
			if c.series {
				args = slices.Insert(args, 5, "--to")
			}
			if code := p.execute(t.Context(), root, args); code != c.code || !strings.Contains(out.String(), c.wantText) {
				t.Errorf("exit code %d: %s", code, &out)
			}
		})
	}
}
