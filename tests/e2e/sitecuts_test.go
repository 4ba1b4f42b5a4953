package e2e

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/drill"
	"github.com/pollux-ha/pollux/storage/cbt"
	"github.com/pollux-ha/pollux/tests/loopdev"
	"github.com/pollux-ha/pollux/tools/testbed"
)

// ackLog increments a key, and records when each value was acknowledged.
type ackLog struct {
	mu     sync.Mutex
	values []int64
	times  []time.Time
}

func (c *ackLog) run(p *sitePair, done *atomic.Bool) {
	for ; !done.Load(); time.Sleep(20 * time.Millisecond) {
		conn := p.dialFor(0, 2*time.Second)
		if conn == nil {
			continue
		}
		_, err := conn.Do("LEDGER.SCATTER", "150") // so that an update takes a while
		for ; err == nil && !done.Load(); time.Sleep(5 * time.Millisecond) {
			reply, failed := conn.Do("INCR", "n")
			if err = failed; err == nil {
				c.mu.Lock()
				c.values, c.times = append(c.values, reply.Number), append(c.times, time.Now())
				c.mu.Unlock()
			}
		}
		conn.Close()
	}
}

// before returns the last value that was acknowledged before a time.
func (c *ackLog) before(at time.Time) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n, _ := slices.BinarySearchFunc(c.times, at, time.Time.Compare); n > 0 {
		return c.values[n-1]
	}
	return 0
}

// A host that has lost its checksums and its record of changes sends only the blocks that differ.
func TestStandbyAfterTheLossOfItsSender(t *testing.T) {
	if !session(t) {
		return
	}
	const data = 64 << 20
	p := newSitePair(t, "")
	p.addFilledLedger("g", 0, data, "a,b")
	p.insist(p.north[0], "guest", "protect", "g")
	p.link("--rpo", "5s")
	p.awaitStandbys(1)
	p.powerOff(p.north[:2]...)
	p.must(os.RemoveAll(filepath.Join(p.Node("a").Config.GuestDir("g"), "disk0.raw"+cbt.Suffix)))
	p.must(os.RemoveAll(filepath.Join(p.Node("b").Config.GuestDir("g"), "disk0.raw"+cbt.Suffix)))
	_, before, err := p.south.Traffic(testbed.Cluster)
	p.must(err)
	p.north[0].start()
	p.north[1].start()
	p.ask(0, "SET", "k", "later")
	p.awaitStandbys(1)
	_, after, err := p.south.Traffic(testbed.Cluster)
	if p.must(err); before < data || after-before > data/8 {
		t.Errorf("the first copy took %d bytes, and the comparison %d", before, after-before)
	}
	p.powerOff(p.north...)
	p.south.run("site", "takeover", "north", "--yes")
	if got := p.ask(0, "GET", "k").Text; got != "later" {
		t.Errorf("the guest has %q", got)
	}
}

// After each cut a site test boots the standby, which must have what was acknowledged before its stated time. A power cut
// discards what was not flushed.
func TestStandbyAfterCuts(t *testing.T) {
	if !session(t) {
		return
	}
	cuts, err := strconv.Atoi(cmp.Or(os.Getenv("POLLUX_E2E_CUTS"), "50"))
	seed, invalid := strconv.ParseUint(cmp.Or(os.Getenv("POLLUX_E2E_SEED"), "1"), 10, 64)
	if err = cmp.Or(err, invalid); err != nil {
		t.Fatal(err)
	}
	found := filepath.Join(t.TempDir(), "found")
	p := newSitePair(t, fmt.Sprintf("drills.commands.read = [\"/bin/sh\", \"-c\", %q]", "redis-cli -h $POLLUX_ADDRESS get n >"+found))
	random, disks := rand.New(rand.NewPCG(seed, 0)), map[string]*loopdev.Volatile{}
	for _, h := range []siteHost{p.north[0], p.north[1], p.south} {
		p.insist(h, "status")
		p.powerOff(h)
		disks[h.Name] = loopdev.MakeVolatile(t, filepath.Join(h.Dir, "state"), 4<<30)
		h.start()
	}
	p.addLedger("ledger", 0, "--disk", "size=256M", "--disk", "size=16M", "--hosts", "a,b")
	p.probeWith("ledger", 0, "--probe", "command:read")
	p.ask(0, "SET", "n", "0")
	p.link("--rpo", "5s")
	var c ackLog
	var done atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() { c.run(p, &done) })
	defer writer.Wait()
	defer done.Store(true)

	counts := map[string]int{}
	for cut := range cuts {
		p.awaitStandbys(1)
		if random.IntN(2) == 0 {
			time.Sleep(time.Duration(random.Int64N(int64(2 * time.Second))))
		} else { // while an update is arriving, or being applied
			for end := time.Now().Add(3 * time.Second); time.Now().Before(end) && p.south.site("north").Copies[0].Standby.Bytes == 0; {
				time.Sleep(5 * time.Millisecond)
			}
			time.Sleep(time.Duration(random.Int64N(int64(200 * time.Millisecond))))
		}
		stated := p.south.oldestStandby("north", 1)
		victims := [][]siteHost{nil, nil, {p.south}, {p.south}, {p.south}, {p.north[0]}, {p.north[1]}, p.north[:2]}[random.IntN(8)]
		p.powerOff(victims...)
		p.must(p.south.Cut(testbed.Silent, testbed.Cluster))
		what := "link"
		for _, h := range victims {
			what = strings.TrimPrefix(what+" "+h.Name, "link ")
			disks[h.Name].Cut()
			h.start()
		}
		counts[what]++
		p.insist(p.south, "site", "test", "north", "--dry-run")
		report := p.siteTest()
		text, _ := os.ReadFile(found)
		has, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64)
		if report.State != drill.Passed || err != nil {
			t.Fatalf("cut %d (%s): %v: %+v", cut, what, err, report)
		}
		if at := report.Guests[0].Time; at.Before(stated) || has < c.before(at) {
			t.Fatalf("cut %d (%s): the standby was of %v, and is of %v with %d, but %d had been acknowledged", cut, what, stated, at, has, c.before(at))
		}
		p.must(cmp.Or(os.Remove(found), p.south.Reconnect(testbed.Cluster)))
	}

	p.awaitStandbys(1)
	done.Store(true)
	writer.Wait()
	p.north[0].run("site", "move", "south", "--yes")
	if has, want := p.ask(0, "INCRBY", "n", "0").Number, c.before(time.Now()); has < want || want == 0 {
		t.Errorf("after the move it has %d, but %d had been acknowledged", has, want)
	}
	t.Logf("RESULT seed %d, cuts %v, %d writes", seed, counts, c.before(time.Now()))
}
