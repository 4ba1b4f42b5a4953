package alertpolicy

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms"
)

var update = flag.Bool("update", false, "write what comes out into the scripts; read it before you commit it")

var origin = time.Date(2026, 12, 21, 6, 0, 0, 0, time.UTC)

const step = 5 * time.Second

// scene runs a script: what happens to alarms, each line with its time, and the notifications that a receiver gets.
type scene struct {
	t            *testing.T
	watch        Watch
	record       Record
	subscription Subscription
	now          time.Duration
	open         time.Duration
	there        map[string]alarms.Alarm
	out          strings.Builder
}

func (s *scene) duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		s.t.Fatalf("%q: %v", text, err)
	}
	return d
}

// until polls and notifies every few seconds until end.
func (s *scene) until(end time.Duration) {
	for ; s.now < end; s.now += step {
		var all []alarms.Alarm
		for _, a := range s.there {
			all = append(all, a)
		}
		at := origin.Add(s.now)
		s.watch.Observe(at, all)
		s.subscription.Open = s.now >= s.open
		m, next := s.watch.Decide(at, s.subscription, s.record)
		if m.Empty() {
			continue
		}
		s.record = next.Delivered("w", at.Unix())
		fmt.Fprintf(&s.out, "%v", s.now)
		for _, l := range []struct {
			what string
			all  []alarms.Alarm
		}{{"new", m.New}, {"over", m.Over}, {"still", m.Still}} {
			if len(l.all) > 0 {
				fmt.Fprintf(&s.out, " %s:%s", l.what, names(l.all))
			}
		}
		if m.OverToo > 0 {
			fmt.Fprintf(&s.out, " over, too: %d", m.OverToo)
		}
		s.out.WriteString("\n")
	}
}

// names lists alarms; of many there is a number.
func names(all []alarms.Alarm) (text string) {
	if len(all) > 9 {
		return fmt.Sprintf(" %d", len(all))
	}
	for _, a := range all {
		text += " " + a.ID
	}
	return text
}

func (s *scene) run(line string) {
	f := strings.Fields(line)
	if f[0] == "options" {
		for _, w := range f[1:] {
			name, value, _ := strings.Cut(w, "=")
			switch name {
			case "at-once":
				s.subscription.AtOnce = true
			case "after":
				s.subscription.After = s.duration(value)
			case "remind":
				s.subscription.Remind = s.duration(value)
			case "open-from":
				s.open = s.duration(value)
			default:
				s.t.Fatalf("no subscription option %q", w)
			}
		}
		return
	}
	s.until(s.duration(f[0]))
	for _, id := range f[2:] {
		a, there := s.there[id]
		switch f[1] {
		case "act", "careful":
			if !there || f[1] != string(a.Severity) {
				s.there[id] = alarms.Alarm{ID: id, Severity: alarms.Severity(f[1]), Since: origin.Add(s.now)}
			}
		case "reduced":
			s.there[id] = alarms.Alarm{ID: id, Code: alarms.RetentionReduced, Severity: alarms.Warning, Since: origin.Add(s.now)}
		case "gone":
			delete(s.there, id)
		case "ack":
			a.Acknowledged = &alarms.Acknowledgement{By: "ann"}
			s.there[id] = a
		case "many":
			for i := range int(s.duration(id + "s").Seconds()) {
				id := fmt.Sprintf("m%d", i)
				s.there[id] = alarms.Alarm{ID: id, Severity: alarms.Warning, Since: origin.Add(s.now)}
			}
		default:
			s.t.Fatalf("what is %q?", line)
		}
	}
	switch f[1] {
	case "restart": // another member goes on, with what is in the document store
		b, err := s.record.MarshalJSON()
		if err != nil || len(b) > maxStoredBytes+100 {
			s.t.Fatalf("a record of %d bytes: %v", len(b), err)
		}
		s.record, s.watch = Record{}, Watch{}
		if err := s.record.UnmarshalJSON(b); err != nil {
			s.t.Fatal(err)
		}
	case "clear":
		s.there = map[string]alarms.Alarm{}
	}
}

// Each file of testdata has a script, and after a line of hyphens the notifications that the receiver got.
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("there are no scripts", err)
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			script, want, _ := strings.Cut(string(b), "----\n")
			s := &scene{t: t, there: map[string]alarms.Alarm{}, subscription: Subscription{Wants: func(*alarms.Alarm) bool { return true }}}
			for line := range strings.Lines(script) {
				if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
					s.run(line)
				}
			}
			got := s.out.String()
			if *update {
				if err := os.WriteFile(file, []byte(script+"----\n"+got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != want {
				t.Errorf("got:\n%s\nwant:\n%s", got, want)
			}
		})
	}
}
