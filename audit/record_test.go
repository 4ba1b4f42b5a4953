package audit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tests/crash/shim"
)

// inMemory is where a log is expected that is written to often.
func inMemory(t *testing.T) string { return filepath.Join(shim.Scratch(t), "events.jsonl") }

// clocked is a log whose clock the test sets.
func clocked(t *testing.T, path string, now *time.Time) *Log {
	t.Helper()
	l := mustOpen(t, path)
	l.now = func() time.Time { return *now }
	return l
}

func mustRecord(t *testing.T, l *Log, e Event) {
	t.Helper()
	if err := l.Record(t.Context(), e); err != nil {
		t.Fatal(err)
	}
}

// countEvents returns the number of events in the log, including those in summaries, and the number of lines they take.
func countEvents(t *testing.T, path string, f Filter) (events, lines int) {
	t.Helper()
	if _, err := Verify(path); err != nil {
		t.Fatal(err)
	}
	for _, e := range readAll(t, path, f) {
		lines++
		if n, ok := e.Detail[detailCount].(float64); ok {
			events += int(n)
		} else {
			events++
		}
	}
	return events, lines
}

var noon = time.Date(2026, 12, 21, 12, 0, 0, 0, time.UTC)

// A daemon that dies every 20 seconds records three events at each start, in a log that it has just opened.
func TestRestartsInALoopAreCounted(t *testing.T) {
	path, now := inMemory(t), noon
	const starts = 4 * 60 * 3 // four hours
	for range starts {
		l := clocked(t, path, &now)
		mustRecord(t, l, Event{Kind: DaemonStart, Actor: "daemon", Detail: map[string]any{"version": "v1.4.0", "role": "host"}})
		for _, member := range []string{"host-1", "host-2"} {
			mustRecord(t, l, Event{Kind: Membership, Actor: "daemon", Detail: map[string]any{"member": member, "state": "alive"}})
		}
		l.Close()
		now = now.Add(20 * time.Second)
	}
	now = now.Add(burstGap)
	l := clocked(t, path, &now)
	defer l.Close()
	if err := l.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	if events, lines := countEvents(t, path, Filter{}); events != 3*starts || lines > 3*12 {
		t.Errorf("%d events in %d lines; %d were recorded", events, lines, 3*starts)
	}
	if _, err := os.Stat(l.countsPath()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("all is summed up, and the counts are still there: %v", err)
	}
}

// A guest whose process dies at each start: every event names another process and another file.
func TestProcessesInALoopAreCounted(t *testing.T) {
	path, now := inMemory(t), noon
	l := clocked(t, path, &now)
	defer l.Close()
	const ends = 12 * 60 // in twelve hours
	for i := range uint64(ends) {
		process := fmt.Sprintf("%016x", (i+1)*0x9e3779b97f4a7c15)
		mustRecord(t, l, Event{Kind: Fault, Guest: "ehr", Actor: "daemon", Detail: map[string]any{
			"what": "a data-plane process has ended", "process": "b/" + process, "code": 1, "log": "/run/pollux/guests/ehr-" + process + ".log",
		}})
		now = now.Add(time.Minute)
	}
	now = now.Add(burstGap)
	if err := l.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	if events, lines := countEvents(t, path, Filter{}); events != ends || lines > guestFreeLines+2*12 {
		t.Errorf("%d events in %d lines; %d were recorded", events, lines, ends)
	}
}

func TestSumReportsWhatItStandsFor(t *testing.T) {
	path, now := inMemory(t), noon
	l := clocked(t, path, &now)
	defer l.Close()
	for i := range 4 {
		mustRecord(t, l, Event{Kind: Fault, Actor: "daemon", Detail: map[string]any{"what": "the disk is slow, a write took " + fmt.Sprint(510+i, "ms"), "entry": 1<<63 + uint64(i)}})
		now = now.Add(10 * time.Second)
	}
	if _, lines := countEvents(t, path, Filter{}); lines != 1 {
		t.Fatalf("%d lines at once, want that of the first event", lines)
	}
	now = noon.Add(firstSummaryDelay)
	if err := l.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	all := readAll(t, path, Filter{Kinds: []Kind{Fault}})
	if len(all) != 2 {
		t.Fatalf("%d lines, want the first event and a sum", len(all))
	}
	d := all[1].Detail
	if d["count"] != 3.0 || d["first"] != "2026-12-21T12:00:10Z" || d["last"] != "2026-12-21T12:00:30Z" || d["what"] != "the disk is slow, a write took 513ms" || all[1].Actor != "daemon" {
		t.Errorf("%+v", all[1])
	}
	if b, err := os.ReadFile(path); err != nil || !strings.Contains(string(b), "9223372036854775811") {
		t.Errorf("a large number has changed on its way: %s, %v", b, err)
	}
}

// User operations are never omitted, and neither are events that differ.
func TestWhatIsNotCounted(t *testing.T) {
	path, now := inMemory(t), noon
	l := clocked(t, path, &now)
	defer l.Close()
	want := 0
	for range 30 {
		for _, kind := range []Kind{Operator, Qualification, Drill, GuestDump, GuestBackup, GuestRestore, GuestSnapshot, BackupPlan} {
			mustRecord(t, l, Event{Kind: kind, Guest: "db", Actor: "eve", Detail: map[string]any{"what": "stop"}})
			want++
		}
	}
	for i := range 100 {
		mustRecord(t, l, Event{Kind: Membership, Detail: map[string]any{"member": fmt.Sprint(i), "state": "gone"}})
		want++
	}
	for range guestFreeLines {
		for _, guest := range []string{"db", "web"} {
			mustRecord(t, l, Event{Kind: Takeover, Guest: guest, Detail: map[string]any{"epoch": 7}})
			want++
		}
	}
	if _, lines := countEvents(t, path, Filter{}); lines != want {
		t.Errorf("%d lines of %d events that all count", lines, want)
	}
	mustRecord(t, l, Event{Kind: Takeover, Guest: "db", Detail: map[string]any{"epoch": 9}})
	if _, lines := countEvents(t, path, Filter{}); lines != want {
		t.Errorf("a guest that goes to and fro gets a line each time")
	}
}

// An unauthenticated client that invents a new name each time can neither flood the log nor hide other clients.
func TestUnauthenticatedNamesAreCounted(t *testing.T) {
	path, now := inMemory(t), noon
	l := clocked(t, path, &now)
	defer l.Close()
	const tries = 500
	for i := range tries {
		mustRecord(t, l, Event{Kind: Access, Actor: "stranger", Detail: map[string]any{
			"what": "join", "name": "x" + strings.Repeat("y", i%60) + string(rune('a'+i%26)), "not_mentioned_before": 2,
		}})
		now = now.Add(10 * time.Second)
		if i%6 == 0 {
			if err := l.Settle(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	mustRecord(t, l, Event{Kind: Membership, Detail: map[string]any{"member": "b", "state": "gone"}})
	if _, lines := countEvents(t, path, Filter{Kinds: []Kind{Membership}}); lines != 1 {
		t.Error("the noise hides a member's end")
	}
	refused := Event{Kind: Access, Actor: "user:jane", Detail: map[string]any{"what": "DELETE /api/v1/guests/ehr"}}
	mustRecord(t, l, refused)
	if _, lines := countEvents(t, path, Filter{Actor: refused.Actor}); lines != 1 {
		t.Error("the noise hides what a user was refused")
	}
	now = now.Add(burstGap)
	if err := l.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	events, lines := countEvents(t, path, Filter{Kinds: []Kind{Access}, Actor: "stranger"})
	if events != tries || lines > 50 {
		t.Errorf("%d tries of %d in %d lines", events, tries, lines)
	}
	unsaid := 0
	for _, e := range readAll(t, path, Filter{Kinds: []Kind{Access}, Actor: "stranger"}) {
		unsaid += int(e.Detail["not_mentioned_before"].(float64))
	}
	if unsaid != 2*tries {
		t.Errorf("%d tries are counted that had not been mentioned, want %d", unsaid, 2*tries)
	}
}

// An event may be as long as a line, and hold more than a summary can.
func TestLongEventsAreCounted(t *testing.T) {
	path, now := inMemory(t), noon
	l := clocked(t, path, &now)
	defer l.Close()
	detail := map[string]any{}
	for i := range 60 {
		detail[fmt.Sprint("text", i)] = strings.Repeat("ü", 450)
	}
	for range 50 {
		mustRecord(t, l, Event{Kind: Fault, Detail: detail})
	}
	now = now.Add(burstGap)
	if err := l.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	if events, lines := countEvents(t, path, Filter{}); events != 50 || lines != 2 {
		t.Errorf("%d events in %d lines, want 50 in 2", events, lines)
	}
}

// Several processes write to one log.
func TestManyCountTogether(t *testing.T) {
	path, now := inMemory(t), noon
	var wg sync.WaitGroup
	for range 4 {
		l := clocked(t, path, &now)
		defer l.Close()
		wg.Go(func() {
			for range 10 {
				if err := l.Record(t.Context(), Event{Kind: Heal, Detail: map[string]any{"link": 1}}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	now = now.Add(burstGap)
	l := clocked(t, path, &now)
	defer l.Close()
	mustRecord(t, l, Event{Kind: Heal, Detail: map[string]any{"link": 1}}) // a new row, after the sum of the old one
	if events, lines := countEvents(t, path, Filter{}); events != 41 || lines != 3 {
		t.Errorf("%d events in %d lines, want 41 in 3", events, lines)
	}
}

// A line that a wrong clock has written keeps nothing from the log.
func TestClockThatWasAhead(t *testing.T) {
	path, now := inMemory(t), noon.AddDate(1, 0, 0)
	l := clocked(t, path, &now)
	defer l.Close()
	e := Event{Kind: DaemonStart, Actor: "daemon"}
	mustRecord(t, l, e)
	mustRecord(t, l, e)
	now = noon
	mustRecord(t, l, e)
	if events, lines := countEvents(t, path, Filter{}); events != 3 || lines != 3 {
		t.Errorf("%d events in %d lines, want 3 in 3", events, lines)
	}
}

func TestDamagedCounts(t *testing.T) {
	path, now := inMemory(t), noon
	l := clocked(t, path, &now)
	defer l.Close()
	e := Event{Kind: DaemonStart, Actor: "daemon"}
	mustRecord(t, l, e)
	if err := os.WriteFile(l.countsPath(), []byte(`[{"kind":`), 0o600); err != nil {
		t.Fatal(err)
	}
	mustRecord(t, l, e)
	mustRecord(t, l, e)
	now = now.Add(firstSummaryDelay)
	if err := l.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	all := readAll(t, path, Filter{})
	if len(all) != 3 || all[1].Kind != Fault || !strings.Contains(fmt.Sprint(all[1].Detail["reason"]), "damaged") || all[2].Detail["count"] != 2.0 {
		t.Errorf("%+v", all)
	}
}

// Whenever the power fails, each event that was acknowledged is in the log or in its counts, and none is there twice but the one
// under way.
func TestCountsSurviveEveryCrash(t *testing.T) {
	const recorded = 6
	live := func(dir string, note func(string)) error {
		now := noon
		l, err := Open(filepath.Join(dir, "events.jsonl"), "a")
		if err != nil {
			return err
		}
		l.now = func() time.Time { return now }
		for n := 1; n <= recorded; n++ {
			if err := l.Record(context.Background(), Event{Kind: DaemonStart}); err != nil {
				return err
			}
			note(fmt.Sprint("event ", n))
			now = now.Add(25 * time.Second) // the third and the fourth are summed up before the fifth
		}
		return l.Close()
	}
	shim.EveryCrash(t, shim.Record(t, live), func(dir string, notes []string) error {
		want := 0
		for _, n := range notes {
			fmt.Sscanf(n, "event %d", &want)
		}
		path := filepath.Join(dir, "events.jsonl")
		l, err := Open(path, "a")
		if err != nil {
			return err
		}
		l.now = func() time.Time { return noon.Add(time.Hour) }
		if err := errors.Join(l.Settle(context.Background()), l.Close()); err != nil {
			return err
		}
		if _, err := Verify(path); err != nil {
			return err
		}
		got := 0
		for e, err := range Read(path, Filter{Kinds: []Kind{DaemonStart}}) {
			if err != nil {
				return err
			}
			if n, ok := e.Detail[detailCount].(float64); ok {
				got += int(n)
			} else {
				got++
			}
		}
		if got < want || got > want+1 {
			return fmt.Errorf("the log has %d events, %d were acknowledged", got, want)
		}
		return nil
	})
}

// A log that stays open for hours reports the same as one that is opened for each event.
func TestALongRowIsOneRow(t *testing.T) {
	path, now := inMemory(t), noon
	l := clocked(t, path, &now)
	defer l.Close()
	const links = 8 * 60 * 2 // eight hours
	for range links {
		mustRecord(t, l, Event{Kind: Fault, Actor: "daemon", Guest: "db", Detail: map[string]any{"what": "the link is gone"}})
		now = now.Add(30 * time.Second)
	}
	now = now.Add(burstGap)
	if err := l.Settle(t.Context()); err != nil {
		t.Fatal(err)
	}
	if events, lines := countEvents(t, path, Filter{}); events != links || lines > guestFreeLines+15 {
		t.Errorf("%d events in %d lines; %d were recorded", events, lines, links)
	}
}

// Two who record at once, or a clock that is put back a little, may bring an event that is older than what has been summed up.
func TestEventFromBeforeTheLastSum(t *testing.T) {
	path, now := inMemory(t), noon
	l := clocked(t, path, &now)
	defer l.Close()
	settle := func(at time.Duration) {
		t.Helper()
		now = noon.Add(at)
		if err := l.Settle(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	for range 3 {
		mustRecord(t, l, Event{Kind: DaemonStart})
		now = now.Add(20 * time.Second)
	}
	settle(firstSummaryDelay)
	now = noon.Add(30 * time.Second)
	mustRecord(t, l, Event{Kind: DaemonStart})
	settle(firstSummaryDelay + 2*burstGap)
	if events, lines := countEvents(t, path, Filter{}); events != 4 || lines != 3 {
		t.Errorf("the log has %d events in %d lines, want 4 in 3", events, lines)
	}
}

// Refusals are counted for each address, whatever the port. A sum of more addresses than get a line names none of them.
func TestRefusalsKeepTheirAddress(t *testing.T) {
	for _, key := range []string{"from", "forwarded_for"} {
		path, now := inMemory(t), noon
		l := clocked(t, path, &now)
		const addresses, tries = maxAccessBursts + 4, 3
		for i := range addresses * tries {
			mustRecord(t, l, Event{Kind: Access, Actor: "stranger", Detail: map[string]any{key: fmt.Sprintf("10.0.0.%d:%d", i/tries, 4000+i)}})
		}
		now = now.Add(burstGap)
		if err := errors.Join(l.Settle(t.Context()), l.Close()); err != nil {
			t.Fatal(err)
		}
		counted, total := map[string]int64{}, int64(0)
		for _, e := range readAll(t, path, Filter{}) {
			counted[withoutPort(e.Detail[key])] += max(1, number(e.Detail[detailCount]))
		}
		for address, n := range counted {
			if total += n; n > tries && address != severalAddresses {
				t.Errorf("%s: %d rejections of %s", key, n, address)
			}
		}
		if total != addresses*tries || len(counted) <= maxAccessBursts {
			t.Errorf("%s: %v", key, counted)
		}
	}
}
