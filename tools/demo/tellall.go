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
func (s *Stage) TellAll(ctx context.Context, patience time.Duration, tell func(format string, a ...any)) {
	for _, name := range []string{"a", "b", "w"} {
		n := s.Node(name)
		if !n.On() {
			tell("member %s is off", name)
			continue
		}
		for _, command := range [][]string{{"status"}, {"guest", "status", guestName}} {
			asking, cancel := context.WithTimeout(ctx, patience)
			out, err := n.Command(asking, "", command...)
			cancel()
			if err != nil {
				tell("member %s did not report its status: %v", name, err)
				break
			}
			tell("member %s reports:\n%s", name, out)
		}
	}
	for _, name := range []string{"a", "b", "w"} {
		n := s.Node(name)
		logs, _ := filepath.Glob(filepath.Join(n.Config.RunDir, "guests", "*.log")) // the pattern is valid
		slices.SortFunc(logs, func(x, y string) int { return changed(x).Compare(changed(y)) })
		logs = logs[max(0, len(logs)-2):]
		for _, log := range append(logs, filepath.Join(n.Dir, "daemon.log")) {
			tell("last lines of %s:\n%s", log, end(log, 25))
		}
	}
}

func changed(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}

// tailFile returns the last lines of a file.
func end(path string, lines int) string {
	b, err := os.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	all := strings.Split(strings.TrimSpace(string(b)), "\n")
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}
