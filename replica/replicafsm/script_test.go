package replicafsm

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/pollux-ha/pollux/cluster/raftstate"
)

// Each file in testdata is a script: commands, and under each what the core did. Rewrite a golden file (go test
// ./replica/replicafsm -update) only when you understand why every changed line changed: these lines are the failover
// decisions.
var update = flag.Bool("update", false, "rewrite testdata/*.txt; only when you understand the change")

func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	for _, f := range files {
		t.Run(strings.TrimSuffix(filepath.Base(f), ".txt"), func(t *testing.T) {
			want, err := os.ReadFile(f)
			if err != nil {
				t.Fatal(err)
			}
			got, err := runScript(string(want))
			if err != nil {
				t.Fatal(err)
			}
			if *update {
				if err := os.WriteFile(f, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
				return
			}
			if got != string(want) {
				t.Errorf("the story went differently:\n%s", firstDifference(string(want), got))
			}
		})
	}
}

func firstDifference(want, got string) string {
	w, g := strings.Split(want, "\n"), strings.Split(got, "\n")
	for i := range w {
		if i >= len(g) || w[i] != g[i] {
			have := "(end)"
			if i < len(g) {
				have = g[i]
			}
			return fmt.Sprintf("line %d\nwant %s\ngot  %s\n\nall of it:\n%s", i+1, w[i], have, got)
		}
	}
	return got
}

// runScript executes the commands (lines that start with "> ") of a script, keeps its comments and
// writes each command's actions, indented, with the state after it where it changed.
func runScript(in string) (string, error) {
	var out strings.Builder
	c := New("g", processID("b/2"))
	last := c.State()
	s := bufio.NewScanner(strings.NewReader(in))
	for n := 1; s.Scan(); n++ {
		line := s.Text()
		switch {
		case strings.HasPrefix(line, "    "):
			continue // old output
		case !strings.HasPrefix(line, "> "):
			fmt.Fprintln(&out, line)
			continue
		}
		fmt.Fprintln(&out, line)
		e, err := parseEvent(strings.Fields(line[2:]))
		if err != nil {
			return "", fmt.Errorf("line %d: %w", n, err)
		}
		for _, a := range c.Step(e) {
			fmt.Fprintln(&out, "    "+describe(a))
		}
		if c.State() != last {
			last = c.State()
			fmt.Fprintf(&out, "    -> %s\n", last)
		}
	}
	return out.String(), nil
}

func parseEvent(f []string) (Event, error) {
	args := map[string]string{}
	for _, a := range f[1:] {
		k, v, ok := strings.Cut(a, "=")
		if !ok {
			v = "yes"
		}
		args[k] = strings.ReplaceAll(v, "_", " ")
	}
	num := func(k string) uint64 {
		n, err := strconv.ParseUint(args[k], 10, 64)
		if err != nil && args[k] != "" {
			panic(fmt.Sprintf("%s=%s: %v", k, args[k], err))
		}
		return n
	}
	conn := Conn(num("conn"))
	if conn == 0 {
		conn = 1
	}
	has := func(k string) bool { return args[k] != "" }
	switch f[0] {
	case "applied":
		return Applied{assignment(args, num)}, nil
	case "answered":
		return Answered{ID: args["id"], Unknown: has("unknown"), Verdict: raftstate.Verdict{
			Applied: has("ok"), Reason: args["reason"], Assignment: assignment(args, num)}}, nil
	case "again":
		return Retry{}, nil
	case "opened":
		e := Opened{Conn: conn, Term: raftstate.Term(num("term")), Primary: processID("a/1"), Replica: processID("b/2"), Resume: has("resume")}
		if has("primary") {
			e.Primary = processID(args["primary"])
		}
		if has("replica") {
			e.Replica = processID(args["replica"])
		}
		e.Host = e.Primary.Host
		if has("host") {
			e.Host = args["host"]
		}
		return e, nil
	case "prepared":
		return Prepared{Conn: conn, Err: args["err"]}, nil
	case "staged":
		return Staged{Conn: conn, Epoch: raftstate.Epoch(num("epoch")), Term: raftstate.Term(num("term")), Syncing: has("syncing"), Final: has("final"), Lost: has("lost"), Run: has("run"), NoMemory: has("no-memory")}, nil
	case "delay-over":
		return DelayOver{args["id"]}, nil
	case "may-boot":
		return MayBoot{}, nil
	case "spoke":
		return RunOutput{RunID(num("run"))}, nil
	case "run-failed":
		return RunFailed{RunID(num("run"))}, nil
	case "pages-lost":
		return PagesLost{}, nil
	case "lost":
		return Lost{Conn: conn, Why: args["why"], Alive: has("alive")}, nil
	case "silent":
		return Silent{}, nil
	case "peer-term":
		return TermReported{raftstate.Term(num("term"))}, nil
	case "gap":
		return Stalled{}, nil
	case "activated":
		return Activated{}, nil
	case "failed":
		return Failed{args["err"]}, nil
	}
	return nil, fmt.Errorf("unknown command %q", f[0])
}

func assignment(args map[string]string, num func(string) uint64) raftstate.Assignment {
	a := raftstate.Assignment{
		Guest: "g", Term: raftstate.Term(num("term")), Mode: raftstate.Mode(args["mode"]),
		Primary: processID(args["primary"]), Replica: processID(args["replica"]),
		Base: raftstate.Epoch(num("base")), BaseTerm: raftstate.Term(num("baseterm")),
		Mirrored: args["mirrored"] != "", Restarted: raftstate.Term(num("restarted")), PrimaryTerm: raftstate.Term(num("restarted")),
		Spec: raftstate.Spec{StartAfter: strings.Fields(args["after"]), RestartDelayMS: uint32(num("delay"))},
	}
	if host, term, ok := strings.Cut(args["disk"], ":"); ok {
		n, _ := strconv.ParseUint(term, 10, 64)
		a.CurrentDisk = raftstate.DiskCopy{Host: host, Term: raftstate.Term(n)}
	}
	if p, ok := args["writing"]; ok {
		a.Suspended = raftstate.Suspension{Term: a.Term, Writing: []raftstate.ProcessID{processID(p)}}
	}
	if p, ok := args["gone"]; ok {
		a.Gone = []raftstate.ProcessID{processID(p)}
	}
	if p, ok := args["unproven"]; ok {
		a.Unproven = []raftstate.Claim{{ProcessID: processID(p), Term: 1}}
	}
	return a
}

// processID reads "a/1".
func processID(s string) raftstate.ProcessID {
	host, inc, ok := strings.Cut(s, "/")
	if !ok {
		return raftstate.ProcessID{}
	}
	n, _ := strconv.ParseUint(inc, 10, 64)
	return raftstate.ProcessID{Host: host, Incarnation: raftstate.Incarnation(n)}
}

func describe(a Action) string {
	name := reflect.TypeOf(a).Name()
	switch a := a.(type) {
	case Propose:
		cmd := a.Command
		s := fmt.Sprintf("Propose %s id=%s term=%d by=%s", cmd.Kind, cmd.ID, cmd.Term, short(cmd.By))
		if cmd.Epoch != 0 {
			s += fmt.Sprintf(" epoch=%d", cmd.Epoch)
		}
		return s
	case ColdStart:
		return fmt.Sprintf("ColdStart term=%d", a.Assignment.Term)
	case Activate:
		return strings.TrimSuffix(fmt.Sprintf("Activate term=%d from=%d run=%d", a.Assignment.Term, a.From, a.Run), " run=0")
	case BecomeReplica:
		return fmt.Sprintf("BecomeReplica term=%d base=%d", a.Assignment.Term, a.Base)
	}
	s := fmt.Sprintf("%+v", a)
	return strings.TrimSpace(name + " " + strings.NewReplacer(" Run:0", "", " Restart:false", "", " Reset:false", "").Replace(strings.Trim(s, "{}")))
}

func short(p raftstate.ProcessID) string { return fmt.Sprintf("%s/%d", p.Host, p.Incarnation) }
