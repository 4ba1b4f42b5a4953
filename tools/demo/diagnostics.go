package demo

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// LogDiagnostics logs each daemon's status, with timeout for each command, and the last lines of the logs. It is for
// failures on machines whose files may not outlive the stage.
func (s *Stage) LogDiagnostics(ctx context.Context, timeout time.Duration, logf func(format string, a ...any)) {
	for _, name := range []string{"a", "b", "w"} {
		n := s.Node(name)
		if !n.On() {
			logf("member %s is off", name)
			continue
		}
		for _, command := range [][]string{{"status"}, {"guest", "status", guestName}} {
			cmdCtx, cancel := context.WithTimeout(ctx, timeout)
			out, err := n.Command(cmdCtx, "", command...)
			cancel()
			if err != nil {
				logf("member %s did not report its status: %v", name, err)
				break
			}
			logf("member %s reports:\n%s", name, out)
		}
	}
	for _, name := range []string{"a", "b", "w"} {
		n := s.Node(name)
		logs, _ := filepath.Glob(filepath.Join(n.Config.RunDir, "guests", "*.log")) // the pattern is valid
		slices.SortFunc(logs, func(x, y string) int { return modTime(x).Compare(modTime(y)) })
		logs = logs[max(0, len(logs)-2):]
		for _, log := range append(logs, filepath.Join(n.Dir, "daemon.log")) {
			logf("last lines of %s:\n%s", log, tailFile(log, 25))
		}
	}
}

func modTime(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// tailFile returns the last lines of a file.
func tailFile(path string, lines int) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(b)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
