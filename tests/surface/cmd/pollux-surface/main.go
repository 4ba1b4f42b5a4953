// Command pollux-surface writes the lists of a release from its commit to tests/surface/testdata. Run it in the repository's root:
//
//	go run ./tests/surface/cmd/pollux-surface 0.3.0
package main

import (
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/pollux-ha/pollux/internal/release"
	"github.com/pollux-ha/pollux/tests/surface"
)

//go:embed commands.go.txt
var printCommands []byte

func main() {
	r, ok := release.Find(strings.Join(os.Args[1:], " "))
	if !ok {
		fmt.Fprintln(os.Stderr, "usage: pollux-surface NUMBER, with a number from internal/release/releases.txt")
		os.Exit(2)
	}
	if err := write(r); err != nil {
		fmt.Fprintln(os.Stderr, "pollux-surface:", err)
		os.Exit(1)
	}
}

func write(r release.Release) error {
	sources, err := os.MkdirTemp("", "surface")
	if err != nil {
		return err
	}
	defer os.RemoveAll(sources)
	if out, err := exec.Command("sh", "-c", `git archive "$1" | tar -x -C "$2"`, "sh", r.Commit, sources).CombinedOutput(); err != nil {
		return fmt.Errorf("unpack %s: %w\n%s", r.Commit, err, out)
	}
	lists, err := surface.Read(sources)
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(sources, "cmd/pollux/zz_commands.go"), printCommands, 0o644); err != nil {
		return err
	}
	c := exec.Command("go", "run", "./cmd/pollux")
	c.Dir, c.Stderr = sources, os.Stderr
	commands, err := c.Output()
	if err != nil {
		return fmt.Errorf("list the commands: %w", err)
	}
	dir := filepath.Join("tests/surface/testdata", r.Number)
	save := func(file string, lines ...string) error {
		return os.WriteFile(filepath.Join(dir, file), []byte(strings.Join(lines, "\n")+"\n"), 0o644)
	}
	err = errors.Join(
		os.MkdirAll(dir, 0o755), save("commands.txt", strings.TrimSpace(string(commands))),
		save("routes.txt", lists.Routes...), save("json.txt", lists.JSON...), save("config.txt", lists.Config...),
	)
	for name, data := range lists.Exports {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name+".export"), data, 0o644))
	}
	return err
}
