package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

const passesFile = "tests/passes.txt"

// revoked replaces the commit of a job that has failed since its last pass.
const revoked = "failed"

// pass is the last result of a job.
type pass struct {
	commit   string
	duration time.Duration
	at       time.Time
}

func (p pass) line(job string) string {
	return fmt.Sprintf("%s %s %v %s\n", job, p.commit, p.duration.Round(time.Second), p.at.UTC().Format(time.RFC3339))
}

// history holds the passes of the committed file and of a journal that all working trees of a user share. The journal lets the
// queue rotate in CI, whose clones are thrown away.
type history struct {
	journal string
	passes  map[string]pass
}

func readHistory(journal string) (*history, error) {
	commits, err := git("rev-list", "HEAD")
	if err != nil {
		return nil, err
	}
	ancestors := map[string]bool{revoked: true}
	for line := range strings.Lines(commits) {
		ancestors[line[:commitDigits]] = true
	}
	h := &history{journal, make(map[string]pass)}
	for _, file := range []string{passesFile, journal} {
		text, err := os.ReadFile(file)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		for i, line := range strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n") {
			if strings.TrimSpace(line) == "" || line[0] == '#' {
				continue
			}
			name, p, err := parsePass(line)
			switch {
			case file == journal && (err != nil || !ancestors[p.commit]): // a torn write, or another branch
			case err != nil:
				return nil, fmt.Errorf("%s:%d: correct or remove the line: %w", file, i+1, err)
			case !p.at.Before(h.passes[name].at):
				h.passes[name] = p
			}
		}
	}
	return h, os.MkdirAll(filepath.Dir(journal), 0o755)
}

func parsePass(line string) (string, pass, error) {
	f := strings.Fields(line)
	if len(f) != 4 {
		return "", pass{}, errors.New("expected a job, a commit, a duration and a time")
	}
	duration, errDuration := time.ParseDuration(f[2])
	at, errTime := time.Parse(time.RFC3339, f[3])
	return f[0], pass{f[1], duration, at}, errors.Join(errDuration, errTime)
}

// record appends to the journal at once, so that a killed run loses nothing.
func (h *history) record(job, commit string, duration time.Duration) error {
	h.passes[job] = pass{commit, duration, time.Now()}
	f, err := os.OpenFile(h.journal, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(h.passes[job].line(job))
	return errors.Join(err, f.Close())
}

// save rewrites the committed file.
func (h *history) save(jobs []job) error {
	text := []byte("# The last pass of each job: commit, duration and time. Written by `make check` and `make release-check`.\n")
	for _, j := range jobs {
		if p, ok := h.passes[j.name]; ok {
			text = append(text, p.line(j.name)...)
		}
	}
	return os.WriteFile(passesFile, text, 0o644)
}

const commitDigits = 12

// changedSince lists the files in which the working tree differs from a commit, apart from documentation and the recorded passes.
func changedSince(commit string) ([]string, error) {
	tracked, errTracked := git("diff", "--name-only", "--no-renames", "-z", "--end-of-options", commit, "--", ":!*.md", ":!"+passesFile)
	added, errAdded := git("ls-files", "--others", "--exclude-standard", "-z", "--", ":!*.md", ":!"+passesFile)
	return strings.FieldsFunc(tracked+added, func(r rune) bool { return r == 0 }), errors.Join(errTracked, errAdded)
}

func git(args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("git", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w: %s", args[0], err, bytes.TrimSpace(stderr.Bytes()))
	}
	return string(out), nil
}
