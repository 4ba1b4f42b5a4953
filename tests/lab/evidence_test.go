package lab

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A guest is switched over as a test, and then outlives its host. The evidence of both leaves in an archive, and is verified and shown here: this machine
// runs no member, and has got nothing from the cluster but the archive and the keys that were noted before.
func TestEvidenceOfATakeover(t *testing.T) {
	Need(t)
	ctx, cancel := context.WithTimeout(t.Context(), Processor("").Long(8*time.Minute))
	defer cancel()
	program, err := Program(ctx)
	if err != nil {
		t.Fatal(err)
	}
	s := serve(ctx, t, Options{Pollux: program}, "--hosts", "a,b")
	a, b := s.l.Host("a"), s.l.Host("b")
	s.protected(ctx)
	var keys string
	s.until(ctx, "the auditor has noted three keys", time.Second, func() (bool, error) {
		keys, _ = a.Exec(ctx, "pollux", "events", "keys") // which fails until the logs are sealed
		return len(strings.Fields(keys)) == 3, nil
	})
	_, err = a.Exec(ctx, "pollux", "guest", "switchover", "g", "--drill", "quarterly test", "--wait", s.l.Long(2*time.Minute).String())
	s.must("it is switched over as a test", err)
	s.protected(ctx)
	// says waits until the cluster's own page has a text.
	says := func(text string) {
		s.until(ctx, "the evidence says: "+text, time.Second, func() (bool, error) {
			page, err := a.Exec(ctx, "pollux", "evidence", "g")
			return strings.Contains(page, text), err
		})
	}
	says("from a to b: nothing lost (measured)")
	s.until(ctx, "a has a copy of what b has recorded of that", time.Second, func() (bool, error) {
		found, _ := a.Exec(ctx, "grep", "-r", `"role":"survivor"`, StateDir+"/sealed") // which fails while there is none
		return found != "", nil
	})
	s.outlives(ctx, b, a)
	says("not measured), gap")
	s.judge(ctx)

	const words, there = "HHS visit 4711", "/tmp/archive"
	_, err = a.Exec(ctx, "pollux", "events", "export", there, "--for", words)
	s.must("the archive is made while b is off", err)
	files, err := a.Exec(ctx, "find", there, "-type", "f")
	s.must("its files are listed", err)
	office := t.TempDir()
	for _, file := range strings.Fields(files) {
		here := filepath.Join(office, "archive", strings.TrimPrefix(file, there))
		if err := os.MkdirAll(filepath.Dir(here), 0o700); err != nil {
			t.Fatal(err)
		}
		s.must("copied: "+file, a.Get(ctx, file, here))
	}
	s.must("the keys are here", os.WriteFile(filepath.Join(office, "keys"), []byte(keys), 0o600))

	// check has both verifiers judge the archive, and returns the page.
	check := func(proven bool) (page string) {
		for _, argv := range [][]string{
			{"python3", "-I", "archive/verify.py", "archive"}, {program, "events", "verify", "archive"}, {program, "evidence", "g", "--archive", "archive"},
		} {
			cmd := exec.CommandContext(ctx, argv[0], append(argv[1:], "--keys", "keys", "--for", words)...)
			cmd.Dir, cmd.Env = office, append(os.Environ(), "POLLUX_SOCKET="+filepath.Join(office, "no-daemon"))
			out, err := cmd.CombinedOutput()
			if t.Logf("%s\n%s", argv, out); (err == nil) != proven {
				t.Errorf("%s: %v", argv, err)
			}
			page = strings.Join(strings.Fields(string(out)), " ")
		}
		return page
	}
	page := check(true)
	for _, want := range []string{
		"Failover of guest g from b to a", "b has no record of its released output", "This is not a measurement", "recorded that Raft log entry", "to detect",
		"from a to b: nothing lost (measured)", "quarterly test", "by a switchover, which passed", "verified with your keys",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}

	// Somebody makes the gap look shorter.
	logs, _ := filepath.Glob(filepath.Join(office, "archive", "a.*.events.*", "records.jsonl")) // the pattern is good
	if len(logs) != 1 {
		t.Fatalf("the logs of a: %q", logs)
	}
	log, err := os.ReadFile(logs[0])
	s.must("the log of a is read", err)
	s.must("it is changed", os.WriteFile(logs[0], []byte(strings.Replace(string(log), `"detect_us"`, `"detect_ns"`, 1)), 0o600))
	if page := check(false); strings.Contains(page, "nothing lost") {
		t.Error("an archive that was changed is shown")
	}
}
