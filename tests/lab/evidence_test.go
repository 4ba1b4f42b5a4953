package lab

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// A guest is switched over as a test, and then outlives its host. The evidence of both leaves in an archive, and is verified and shown here: this machine
// runs no member, and has got nothing from the cluster but the archive and the keys that were noted before.
func TestEvidenceOfAFailover(t *testing.T) {
	Need(t)
	ctx, polluxPath := stepTimeout(t), simulated(t, "v1.2.0")
	s := newOperator(ctx, t, polluxPath)
	s.protect(ctx, "g")
	clients := call(ctx, s.trial, guestAddress(), servedThink)
	s.insists(ctx, "a", "test $(pollux events keys | wc -w) = 3") // once the logs are sealed
	keys := s.types(ctx, "a", "pollux events keys", "")
	s.types(ctx, "a", "pollux guest switchover g --drill 'quarterly test'", "")
	s.insists(ctx, "a", "pollux guest protect g")
	clients.answers(ctx)
	s.awaits(ctx, "a", "pollux evidence g", "from a to b: nothing lost (measured)")
	s.insists(ctx, "a", `grep -rq '"role":"survivor"' /var/lib/pollux/sealed`) // a's copy of b's record
	s.must("the plug of b is pulled", s.machines["b"].powerCut())
	clients.answers(ctx)
	s.awaits(ctx, "a", "pollux evidence g", "not measured), gap")
	clients.verifyHistory(ctx)

	const exportPurpose = "HHS visit 4711"
	s.types(ctx, "a", "pollux events export /tmp/archive --for '"+exportPurpose+"'", "")
	office := t.TempDir()
	s.must("the archive is here", os.CopyFS(office+"/archive", os.DirFS(s.machines["a"].Root+"/tmp/archive")))
	s.must("the keys are here", os.WriteFile(filepath.Join(office, "keys"), []byte(keys), 0o600))

	// check runs both verifiers on the archive, and returns the page.
	check := func(proven bool) (page string) {
		for _, argv := range [][]string{
			{"python3", "-I", "archive/verify.py", "archive"}, {polluxPath, "events", "verify", "archive"}, {polluxPath, "evidence", "g", "--archive", "archive"},
		} {
			cmd := exec.CommandContext(ctx, argv[0], append(argv[1:], "--keys", "keys", "--for", exportPurpose)...)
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

	// Tamper with the records to make the gap look shorter.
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
