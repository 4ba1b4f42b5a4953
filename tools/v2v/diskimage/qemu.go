package diskimage

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pollux-ha/pollux/internal/textfmt"
)

// node is a QEMU block node: a driver, its options, and its child node.
type node map[string]any

// String returns the "json:" form that qemu-img accepts in place of a file name.
func (n node) String() string {
	b, err := json.Marshal(n)
	if err != nil {
		panic(err) // a node holds only strings and numbers
	}
	return "json:" + string(b)
}

// window returns a node for size bytes of n, starting at offset at.
func (n node) window(at, size int64) node {
	return node{"driver": "raw", "offset": at, "size": size, "file": n}
}

// errNoTool names the package that provides qemu-img.
var errNoTool = errors.New("this format requires qemu-img: apt-get install qemu-utils (Debian, Ubuntu), dnf install qemu-img (RHEL, Fedora), zypper install qemu-img (SUSE)")

// qemuImg runs qemu-img with its standard output connected to out.
func qemuImg(ctx context.Context, out io.Writer, args ...string) error {
	path, err := exec.LookPath("qemu-img")
	if err != nil {
		return errNoTool
	}
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	var stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = out, &stderr
	// qemu-img must not keep writing once this process has died and lost its lock. Pdeathsig fires when the parent
	// thread exits, so pin the thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); err != nil {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return translate(strings.TrimSpace(stderr.String()), fmt.Errorf("qemu-img %s: %w", args[0], err))
	}
	return nil
}

// couldNotOpen matches the prefix of qemu-img's errors that repeats the whole node, which the user never typed.
var couldNotOpen = regexp.MustCompile(`Could not open '(json:|driver=).*': `)

// translate turns qemu-img's error output into an error for the user.
func translate(text string, err error) error {
	const maxText = 500
	if len(text) > maxText {
		text = text[:maxText] + "..."
	}
	text, _, _ = strings.Cut(text, "\n") // later lines are follow-on errors
	text = textfmt.Text(couldNotOpen.ReplaceAllString(strings.TrimPrefix(text, "qemu-img: "), ""))
	has := func(s string) bool { return strings.Contains(text, s) }
	switch {
	case has("No space left on device"):
		return fmt.Errorf("%w: %w", unix.ENOSPC, err)
	case has("log that needs to be replayed"):
		return errors.New("the source VM or its host was not shut down cleanly, and the image's log has unapplied changes. " +
			"Start the VM and shut it down, or run `qemu-img check -r all` on a copy of the image")
	case has("truncated"), has("after end of file"):
		return damaged("%s", text)
	}
	return fmt.Errorf("%w: %s", err, text)
}

// percent is an io.Writer that parses qemu-img's progress output: "    (12.34/100%)" and a carriage return.
type percent func(of100 float64)

func (p percent) Write(b []byte) (int, error) {
	_, text, _ := strings.Cut(string(b), "(")
	text, _, ok := strings.Cut(text, "/")
	if v, err := strconv.ParseFloat(text, 64); ok && err == nil {
		p(v)
	}
	return len(b), nil
}

// mapped is an extent in the output of `qemu-img map`.
type mapped struct {
	Start  int64  `json:"start"`
	Length int64  `json:"length"`
	Zero   bool   `json:"zero"`
	Offset *int64 `json:"offset"` // in the file; nil if compressed or unknown
}

// eachMapped calls fn for each extent of a disk.
func eachMapped(ctx context.Context, n node, fn func(mapped) error) error {
	r, w := io.Pipe()
	done := make(chan error, 1)
	go func() {
		err := qemuImg(ctx, w, "map", "--output=json", n.String())
		w.CloseWithError(err)
		done <- err
	}()
	err := decodeMap(r, fn)
	r.CloseWithError(err)
	if runErr := <-done; runErr != nil && err == nil || errors.Is(runErr, errNoTool) {
		return runErr
	}
	return err
}

func decodeMap(r io.Reader, fn func(mapped) error) error {
	d := json.NewDecoder(r)
	if _, err := d.Token(); err != nil {
		return err
	}
	for d.More() {
		var m mapped
		if err := d.Decode(&m); err != nil {
			return err
		}
		if err := fn(m); err != nil {
			return err
		}
	}
	_, err := d.Token()
	return err
}
