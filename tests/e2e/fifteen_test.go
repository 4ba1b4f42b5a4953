package e2e

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/tools/demo"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// The fifteen questions that audits ask, each answered by one command, after a day in the life of a guest. With -v it
// prints questions, commands and answers. The auditor, eve, asks as a user from another machine, and only she verifies
// the archive.
func TestFifteenQuestions(t *testing.T) {
	if !session(t) {
		return
	}
	v := newVisit(t)
	v.aDayPasses()
	const ip = `10\.77\.1\.[12]`

	lost := v.loseThePrimary()
	v.ask(13, "Can you show it six years back, also of a machine that is gone?", "events --member "+lost+" --since 2192d --kind daemon-start,guest-start,switchover,protect",
		`the daemon of `+lost+` started`, `ehr is protected|ehr was switched over to `+lost, `the events of `+lost+` after number \d+ are missing: .*copy`)
	if err := v.Node(lost).Start(); err != nil {
		t.Fatal(err)
	}
	v.Ignore(lost, false)
	v.protected()

	operations := v.ask(1, "Who did what to the EHR guest last month?", "events --guest ehr --about orders --since 30d",
		`a +order-outcome +\S+ created ehr on a,b`, `w +order-outcome +ada switched over ehr from \w to \w, as a drill`, `vic tried to stop ehr.*, and was refused`,
		`tried to delete ehr.*, and was refused`, `set the crash action of ehr to stop \(it was keep\)`)
	if strings.Contains(operations, "=") {
		t.Errorf("these are no sentences:\n%s", operations)
	}
	id := regexp.MustCompile(`"order_id":"(\w+)"`).FindStringSubmatch(v.must(v.as("eve", "events", "--actor", "user:ada", "--about", "orders", "-n", "1", "-o", "json")))
	if id == nil {
		t.Fatal("ada's operation has no ID")
	}
	v.ask(2, "From where?", "events --order "+id[1],
		`w +operator-order +ada requested to switch over ehr .*, from `+ip+`\n`, `[ab] +operator-order +ada requested to switch over ehr.*, from `+ip+`, through w`, `w +order-outcome +ada switched over ehr .*, from `+ip)
	v.ask(3, "Who tried and failed?", "events --about refused",
		`an unauthenticated client was denied access by w, from `+ip+`.*a wrong token`, `vic tried to stop ehr, from `+ip+`, and was refused: permission denied: the role of vic is viewer`,
		`tried to delete ehr.*, on the local socket of a.*, and was refused`)
	v.ask(4, "Was it ever unprotected, how long, and why?", "report", `1 of 1 guest ran unprotected`, `Why:\nehr +\w+ +\w`)
	v.ask(5, "Was the last failover clean?", "evidence ehr", `Failover of guest ehr from \w to \w, .*: nothing lost`, `The witness w recorded that Raft log entry \d+`)
	v.ask(6, "How do you know that nothing was lost?", "evidence ehr", `Survivor +\w had last acknowledged epoch \d+.*(\n .*)*`, `Data lost \(RPO\) +None, by .*(\n .*)*`)
	v.ask(7, "How long did users wait?", "evidence ehr", `Gap \(RTO\) +[\d.]+ m?s from .*(\n .*)*`, `Clients +.*(\n .*)*`)
	v.ask(8, "Who could have changed this log?", "events seals", `a\.\w+\.events\.1 +active .*B +[1-9]\d* +[bw]`, `b\.\w+\.events\.1 +active .*B +[1-9]\d* +[aw]`, `w\.\w+\.events\.1 +active .*B +[1-9]\d* +[ab]`)
	v.ask(10, "When was the contingency plan last tested?", "evidence ehr", `Failover was last tested on .*, by a switchover.*(\n\w.*)*`, `.*switchover \(test\).*ticket 4711.*`)

	v.reviews()
	v.ask(11, "Who has reviewed the log, and when?", "events --about log",
		`eve read the events.*, from `+ip, `eve exported the events \(only "of guest ehr.*, from `+ip, `eve reviewed the events through a:\d+,b:\d+,w:\d+, from `+ip+`, and noted "vic will get training"`)
	v.ask(14, "Who has access, and who gave it?", "events --about users --kind order-outcome",
		`added a user, ada, as operator, on the local socket of a`, `added a user, eve, as auditor`, `added a user, vic, as viewer`)
	v.ask(15, "Did anybody see patients' data by way of the platform?", "events --guest ehr --about data", `ada viewed the console of ehr, from `+ip)

	const exportPurpose = "HHS visit 4711"
	archive := filepath.Join(v.Lab.Dir, "visit-4711")
	export := []string{"events", "export", archive, "--for", exportPurpose}
	v.note(9, "Show me that it is complete.", export, v.must(v.as("eve", export...)), `Created for "`+exportPurpose+`".* confirmed by \w, \w, \w`, `a\.\w+\.events\.1 `, `b\.\w+\.events\.1 `)
	verify := []string{"events", "verify", archive, "--keys", v.file("keys.txt"), "--for", exportPurpose}
	// This process has no daemon, and no way to one.
	v.note(12, "Can I check it at my office?", verify, run(t, "", append([]string{testbed.Binary}, verify...)...).done(t), `PROVEN with your keys`)

	slices.SortFunc(v.answers, func(a, b answer) int { return cmp.Compare(a.number, b.number) })
	for i, a := range v.answers {
		if a.number != i+1 || len(v.answers) != 15 {
			t.Fatalf("question %d has no answer", i+1)
		}
		fmt.Printf("\n%d. %s\n\n$ %s\n%s\n", a.number, a.question, a.command, a.output)
	}
}

// visit is that of an auditor.
type visit struct {
	*demo.Stage
	t           *testing.T
	workstation *demo.Node // the machine from which users ask the witness
	answers     []answer
}

type answer struct {
	number                    int
	question, command, output string
}

const visitAPI = "10.77.1.3:7702"

// newVisit sets up a cluster whose witness takes users, and gives the auditor the keys.
func newVisit(t *testing.T) *visit {
	o := demo.Options{NoGuest: true}
	if os.Getenv(demo.SilenceVariable) == "" {
		o.Silence = 500 * time.Millisecond // a busy machine is no lost host
	}
	v := &visit{Stage: newStageWith(t, o), t: t}
	v.workstation = v.Node("a")
	w := v.Node("w")
	config, err := os.ReadFile(w.ConfigFile)
	v.ok(err)
	v.ok(os.WriteFile(w.ConfigFile, fmt.Appendf(nil, "api_address = %q\n%s", visitAPI, config), 0o600))
	v.ok(w.KillDaemon(t.Context()))
	v.ok(w.Start())
	v.ok(v.AwaitVoters(t.Context()))
	for user, role := range map[string]string{"ada": "operator", "eve": "auditor", "vic": "viewer"} {
		v.must(v.root("user", "add", user, "--role", role, "--token-file", v.file(user)))
	}
	keys := v.until(func() (string, error) { return v.as("eve", "events", "keys") }, `^(\S+\n){3}$`)
	v.ok(os.WriteFile(v.file("keys.txt"), []byte(keys), 0o600))
	return v
}

func (v *visit) aDayPasses() {
	v.must(v.root("guest", "create", "ehr", "--hosts", "a,b", "--kernel", "builtin:ledger", "--memory", "64M", "--disk", "size=64M", "--net", "bridge=lan",
		"--cmdline", "ip=10.77.0.10/24", "--start"))
	v.protected()
	v.must(v.root("guest", "on-panic", "ehr", "keep"))
	v.must(v.root("guest", "on-panic", "ehr", "stop"))
	v.must(v.root("user", "add", "max", "--role", "viewer", "--token-file", v.file("max")))
	v.must(v.root("user", "remove", "max"))
	refused := func(out string, err error) {
		v.t.Helper()
		if err == nil {
			v.t.Fatalf("it was not refused: %s", out)
		}
	}
	v.until(func() (string, error) { _, err := v.as("max", "status"); return fmt.Sprint(err), nil }, "invalid token")
	refused(v.as("vic", "guest", "stop", "ehr"))
	refused(v.root("guest", "delete", "ehr", "--yes"))
	v.viewsTheConsole("ada")
	// On a busy machine a host may be too slow to report that it is alive.
	v.until(func() (string, error) {
		return v.as("ada", "guest", "switchover", "ehr", "--drill", "quarterly test, ticket 4711")
	})
}

// viewsTheConsole has a user open it, and leave when the witness has recorded that.
func (v *visit) viewsTheConsole(user string) {
	ctx, leave := context.WithCancel(v.t.Context())
	var open sync.WaitGroup
	defer open.Wait()
	defer leave()
	open.Go(func() {
		_, _ = v.workstation.Exec(ctx, "", testbed.Binary, v.commandOf(user, "guest", "console", "ehr")...)
	})
	v.await("the console access", func() bool {
		events, _ := v.Node("w").Client().Events(ctx, 100, "ehr")
		return slices.ContainsFunc(events, func(e console.Event) bool { return e.Kind == "guest-viewed" })
	})
}

// loseThePrimary takes the power from the host that runs the guest, and names it.
func (v *visit) loseThePrimary() string {
	g := v.protected()
	v.workstation = v.Node(g.Replica)
	v.await("the witness has a copy of all that the primary's host has recorded", func() bool {
		own, err := v.Node(g.Primary).Client().EventLog(v.t.Context(), console.EventQuery{Kinds: []string{"switchover", "protect"}}, func([]byte) error { return nil }, func(string) {})
		held, failed := v.Node("w").Client().Seals(v.t.Context())
		return err == nil && failed == nil && own.Events > 0 && slices.ContainsFunc(held.Logs, func(l console.SealedLog) bool {
			return l.Member == g.Primary && l.Kind == "events" && uint64(l.Records) >= own.Through
		})
	})
	v.Ignore(g.Primary, true)
	v.ok(v.Node(g.Primary).PowerOff())
	v.await("the failover", func() bool {
		now, err := v.workstation.Client().Guest(v.t.Context(), "ehr")
		return err == nil && now.Primary == g.Replica && now.State == "solo"
	})
	return g.Primary
}

// reviews has the auditor take a selection with her, and review the events.
func (v *visit) reviews() {
	month := v.file("ehr.jsonl")
	v.must(v.as("eve", "events", "--guest", "ehr", "--since", "30d", "-o", "json", "--to", month))
	v.matches(v.must(v.root("events", "verify", month)), `is a filtered export \(of guest ehr, since `)
	all := v.file("all.jsonl")
	v.must(v.root("events", "-o", "json", "--to", all))
	v.matches(v.must(v.root("events", "verify", all)), `is intact: .* the log of a .* the log of b .* the log of w `)

	shown := v.until(func() (string, error) { return v.as("eve", "events", "--since-last-review") },
		`(?s)^Exceptions:\n.*vic tried to stop ehr.* ehr failed over to.*\nOther events:\n.*ada switched over ehr`, "`pollux events reviewed a:\\d+,b:\\d+,w:\\d+`")
	through := regexp.MustCompile("reviewed (a:.*)`").FindStringSubmatch(shown)[1]
	v.must(v.root("user", "remove", "vic")) // which she has not seen
	v.must(v.as("eve", "events", "reviewed", through, "--note", "vic will get training", "--next", "1s"))
	alarms := func() (string, error) { return v.root("alarm", "list") }
	v.until(alarms, "the events have not been reviewed since")
	if next := v.until(func() (string, error) { return v.as("eve", "events", "--since-last-review") }, "remove the user vic", "since the review by user:eve"); strings.Contains(next, "ada switched over") {
		v.t.Errorf("what was reviewed comes again:\n%s", next)
	}
	v.must(v.as("eve", "events", "reviewed", "--next", "7d"))
	v.await("the alarm ends", func() bool { return !strings.Contains(v.must(alarms()), "have not been reviewed") })
}

// ask has the auditor repeat a question until the answer has all that is wanted: records lag slightly behind the events
// that they describe.
func (v *visit) ask(number int, question, command string, wanted ...string) string {
	v.t.Helper()
	args := strings.Fields(command)
	out := v.until(func() (string, error) { return v.as("eve", args...) }, wanted...)
	v.note(number, question, args, out, wanted...)
	return out
}

// note checks an answer and keeps it. Of a command that an earlier question has shown, it keeps what answers this one.
func (v *visit) note(number int, question string, args []string, out string, wanted ...string) {
	v.t.Helper()
	v.matches(out, wanted...)
	short := strings.NewReplacer(v.Lab.Dir+"/", "")
	a := answer{number, question, short.Replace("pollux " + textfmt.Shell(args...)), short.Replace(strings.TrimRight(out, "\n"))}
	if slices.ContainsFunc(v.answers, func(b answer) bool { return b.command == a.command }) {
		a.output = "…"
		for _, pattern := range wanted {
			a.output += "\n" + regexp.MustCompile(pattern).FindString(out) + "\n…"
		}
	}
	v.answers = append(v.answers, a)
}

func lacking(out string, wanted []string) []string {
	return slices.DeleteFunc(slices.Clone(wanted), func(pattern string) bool { return regexp.MustCompile(pattern).MatchString(out) })
}

func (v *visit) matches(out string, wanted ...string) {
	v.t.Helper()
	if lacks := lacking(out, wanted); len(lacks) > 0 {
		v.t.Fatalf("no %q in:\n%s", lacks, out)
	}
}

// visitTimeout bounds what must come about, also in an emulated host.
const visitTimeout = 3 * time.Minute

func (v *visit) until(command func() (string, error), wanted ...string) string {
	v.t.Helper()
	for end := time.Now().Add(visitTimeout); ; time.Sleep(100 * time.Millisecond) { // a poll
		if out, err := command(); err == nil && len(lacking(out, wanted)) == 0 || time.Now().After(end) {
			v.matches(v.must(out, err), wanted...)
			return out
		}
	}
}

func (v *visit) await(what string, is func() bool) {
	v.t.Helper()
	for end := time.Now().Add(visitTimeout); !is(); time.Sleep(50 * time.Millisecond) { // a poll
		if time.Now().After(end) {
			v.t.Fatalf("gave up waiting for %s", what)
		}
	}
}

// protected waits until all members know that the guest is.
func (v *visit) protected() (g *console.Guest) {
	v.t.Helper()
	for _, member := range []string{"a", "b", "w"} {
		v.await("protection, as "+member+" knows", func() bool {
			var err error
			g, err = v.Node(member).Client().Guest(v.t.Context(), "ehr")
			return err == nil && g.State == "protected"
		})
	}
	return g
}

// as runs a command of a user. What it writes to standard error is a part of its answer.
func (v *visit) as(user string, args ...string) (string, error) {
	const script, failed = `"$@" 2>&1 || echo "exit status $?"`, "exit status "
	out, err := v.workstation.Exec(v.t.Context(), "", "/bin/sh", append([]string{"-c", script, "sh", testbed.Binary}, v.commandOf(user, args...)...)...)
	if err == nil && strings.Contains("\n"+out, "\n"+failed) {
		err = fmt.Errorf("%s: %s", args, out)
	}
	return out, err
}

func (v *visit) commandOf(user string, args ...string) []string {
	return append([]string{"--api", "w@" + visitAPI, "--api-token-file", v.file(user)}, args...)
}

func (v *visit) root(args ...string) (string, error) {
	return v.Node("a").Command(v.t.Context(), "", args...)
}

func (v *visit) file(name string) string { return filepath.Join(v.Lab.Dir, name) }

func (v *visit) must(out string, err error) string {
	v.t.Helper()
	if err != nil {
		v.t.Fatalf("%v\n%s", err, out)
	}
	return out
}

func (v *visit) ok(err error) {
	v.t.Helper()
	v.must("", err)
}
