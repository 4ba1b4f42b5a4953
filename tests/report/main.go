// Command report reads the output of `go test -json` on its standard input, shows what a person wants
// to see of it, names the tests that took a minute, and ends with every skipped test, its reason and a
// line of counts. It fails where a test failed, and where a test was skipped for the want of something
// that a probe finds on this machine.
//
//	report [-found PROBE] [-elsewhere FILE]
//
// With -found, the tests ran on another machine, one that has what that probe checks for. -elsewhere appends the tests
// that were skipped for lack of KVM or a kernel feature to a file, one package and name per line, so that they can run
// in an emulated host.
//
// If POLLUX_TEST_RESULTS names a file, every verdict is appended to it, for tests/suites.
package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
)

// event is one line of `go test -json` (go doc test2json).
type event struct {
	Action      string
	Package     string
	ImportPath  string // of build output
	Test        string
	Output      string
	Elapsed     float64
	FailedBuild string
}

// slow is the number of seconds from which a test is listed: these are the first to shorten when a new test needs time.
const slow = 60

type key struct{ pkg, test string }

type skip struct {
	key
	reason string
}

// report gathers what happened.
type report struct {
	out            io.Writer
	lines          map[key][]string
	skips          []skip
	passed, failed int
	verdicts       []string // action, package and test
	forwards       bool     // skipped tests are handed on, so a run may consist of skips
}

func main() {
	found := flag.String("found", "", "")
	elsewhere := flag.String("elsewhere", "", "")
	flag.Parse()
	signal.Ignore(os.Interrupt) // `go test` gets it too, and what its tests have logged shows where they hang
	r := &report{out: os.Stdout, lines: make(map[key][]string), forwards: *elsewhere != ""}
	ps := probes()
	for i := range ps {
		if ps[i].name == *found {
			ps[i].found = nil
		}
	}
	err := r.read(os.Stdin)
	if err == nil && *elsewhere != "" {
		err = appendLines(*elsewhere, r.elsewhere(ps))
	}
	if results := os.Getenv("POLLUX_TEST_RESULTS"); err == nil && results != "" {
		err = appendLines(results, r.verdicts)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "report:", err)
		os.Exit(1)
	}
	if !r.finish(ps) {
		os.Exit(1)
	}
}

// appendLines uses a single write, because several reports may append to one file at once.
func appendLines(path string, lines []string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strings.Join(append(lines, ""), "\n"))
	return errors.Join(err, f.Close())
}

// elsewhere returns the skipped tests that an emulated host can run: a test whose part was skipped runs whole.
func (r *report) elsewhere(ps []probe) []string {
	var lines []string
	for _, s := range r.skips {
		noKVM := slices.ContainsFunc(ps, func(p probe) bool { return p.name == kvmProbe && p.found != nil && p.speaksOf(s.reason) })
		if !noKVM && !emulatedHost.speaksOf(s.reason) {
			continue
		}
		whole, _, _ := strings.Cut(s.test, "/")
		lines = append(lines, s.pkg+" "+whole)
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

func (r *report) read(in io.Reader) error {
	s := bufio.NewScanner(in)
	s.Buffer(nil, 16<<20)
	for s.Scan() {
		var e event
		if err := json.Unmarshal(s.Bytes(), &e); err != nil {
			fmt.Fprintln(r.out, s.Text()) // go vet's complaints come plain
			continue
		}
		r.take(e)
	}
	for _, lines := range r.lines { // of an interrupted run
		fmt.Fprint(r.out, strings.Join(lines, ""))
	}
	return s.Err()
}

func (r *report) take(e event) {
	k := key{e.Package, e.Test}
	switch e.Action {
	case "output":
		r.lines[k] = append(r.lines[k], e.Output)
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "pass", "fail", "skip":
		if e.Test == "" {
			r.endPackage(k, e)
			break
		}
		r.verdicts = append(r.verdicts, e.Action+" "+e.Package+" "+e.Test)
		switch e.Action {
		case "pass":
			r.passed++
			if e.Elapsed >= slow {
				fmt.Fprintf(r.out, "slow: %s %s: %.0f s\n", e.Package, e.Test, e.Elapsed)
			}
		case "fail":
			r.failed++
			for _, l := range r.lines[k] {
				fmt.Fprint(r.out, l)
			}
		case "skip":
			r.skips = append(r.skips, skip{k, reason(r.lines[k])})
		}
		delete(r.lines, k)
	}
}

// endPackage prints the package's own line, or all its output if it failed without a failed test.
func (r *report) endPackage(k key, e event) {
	for _, l := range r.lines[k] {
		if e.Action == "fail" || strings.HasPrefix(l, "ok ") {
			fmt.Fprint(r.out, l)
		}
	}
	if e.Action == "fail" {
		r.failed++
		// A panic or a timeout leaves tests without a verdict of their own.
		for other, lines := range r.lines {
			if other.pkg == k.pkg && other.test != "" {
				for _, l := range lines {
					fmt.Fprint(r.out, l)
				}
			}
		}
		fmt.Fprintf(r.out, "FAIL\t%s\t%.1fs\n", k.pkg, e.Elapsed)
	}
	for other := range r.lines {
		if other.pkg == k.pkg {
			delete(r.lines, other)
		}
	}
}

// reason returns what a test logged when it skipped itself: what it needs, if it stated that, or else its last log
// line.
func reason(lines []string) string {
	var messageLines []string // behind the place in the source that comes next
	last := ""
	for _, l := range slices.Backward(lines) {
		l = strings.TrimSpace(l)
		if l == "" || strings.HasPrefix(l, "---") || strings.HasPrefix(l, "===") {
			continue
		}
		_, after, _ := strings.Cut(l, ".go:")
		_, text, placed := strings.Cut(after, ": ")
		if !placed {
			messageLines = append([]string{l}, messageLines...)
			continue
		}
		text = strings.Join(append([]string{text}, messageLines...), " ")
		messageLines = nil
		if strings.HasPrefix(text, "needs ") {
			return text
		}
		last = cmp.Or(last, text)
	}
	return cmp.Or(last, strings.Join(messageLines, " "), "no reason given")
}

// finish prints the summary and reports whether all is well.
func (r *report) finish(ps []probe) bool {
	good := r.failed == 0
	slices.SortFunc(r.skips, func(a, b skip) int {
		return strings.Compare(a.reason+a.pkg+a.test, b.reason+b.pkg+b.test)
	})
	for _, s := range r.skips {
		fmt.Fprintf(r.out, "skipped: %s %s: %s\n", s.pkg, s.test, s.reason)
		for _, p := range ps {
			if p.speaksOf(s.reason) && p.found == nil {
				fmt.Fprintf(r.out, "  but the probe %q finds it here: this test must run\n", p.name)
				good = false
			}
		}
		if s.reason == "no reason given" {
			good = false
		}
	}
	if len(r.skips) > 0 {
		for _, p := range ps {
			if p.found != nil {
				fmt.Fprintf(r.out, "probe %s: %v\n", p.name, p.found)
			} else {
				fmt.Fprintf(r.out, "probe %s: found\n", p.name)
			}
		}
	}
	fmt.Fprintf(r.out, "%d passed, %d failed, %d skipped\n", r.passed, r.failed, len(r.skips))
	if r.passed+r.failed == 0 && (!r.forwards || len(r.skips) == 0) {
		fmt.Fprintln(r.out, "no test ran")
		return false
	}
	return good
}
