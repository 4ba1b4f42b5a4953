package cosign

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/audit"
	"github.com/pollux-ha/pollux/audit/archive"
	"github.com/pollux-ha/pollux/audit/seal"
	"github.com/pollux-ha/pollux/cluster/pki"
)

// limit bounds waits for what must come about.
const limit = 4 * time.Minute

var brisk = Timing{PollInterval: 10 * time.Millisecond, CompareInterval: 10 * time.Millisecond, LongPoll: 20 * time.Second, SpreadInterval: 0, KeepInterval: time.Hour, SilenceTimeout: time.Hour, UncosignedTimeout: 2 * time.Hour}

// cluster is cosigners with real files, whose questions go through memory.
type cluster struct {
	t    testing.TB
	pace Timing
	// overseers keep copies of all logs; nil: all do.
	overseers []string

	mu       sync.Mutex
	machines map[string]*machine
	// refuses reports which requests don't get through; may be nil.
	refuses func(from, to, what string) bool
}

type machine struct {
	c       *cluster
	name    string
	dir     string
	serial  string
	renews  string
	limits  audit.Limits
	outside *Outside

	// Those of a machine that runs; guarded by the cluster's mu.
	*Cosigner
	ctx  context.Context
	stop func()
}

func newCluster(t testing.TB) *cluster {
	return &cluster{t: t, pace: brisk, machines: map[string]*machine{}}
}

// trio has three members, with events and reports of a that all hold.
func trio(t testing.TB) (a, b, w *machine) {
	c := newCluster(t)
	a, b, w = c.add("a").start(), c.add("b").start(), c.add("w").start()
	for _, user := range []string{"jane", "mallory", "otto"} {
		a.recordOperation(user)
	}
	a.saw("2026-01", "protected", "unprotected", "protected")
	c.settle()
	return a, b, w
}

// add makes a machine, which replaces the one of that name.
func (c *cluster) add(name string) *machine {
	m := &machine{c: c, name: name, dir: c.t.TempDir()}
	m.serial = m.dir
	c.mu.Lock()
	defer c.mu.Unlock()
	c.machines[name] = m
	return m
}

func (m *machine) path(name ...string) string { return filepath.Join(m.dir, filepath.Join(name...)) }
func (m *machine) log() string                { return m.path("events.jsonl") }

func (m *machine) must(errs ...error) {
	m.c.t.Helper()
	if err := errors.Join(errs...); err != nil {
		m.c.t.Fatalf("%s: %v", m.name, err)
	}
}

func (m *machine) start() *machine {
	c := m.c
	m.must(os.MkdirAll(m.path("pki"), 0o700))
	events := audit.OpenPatient(m.log(), m.name, m.limits)
	n := New(Deps{
		Cluster: "c1", Member: m.name, Dir: m.path("sealed"), KeyDir: m.path("pki"), Log: zap.NewNop(), Timing: c.pace,
		EventLog: m.log(), Events: events, History: audit.OpenHistory(m.log()), Reports: m.path("chronicle"), Months: 3, Outside: m.outside,
		Others: func() (all []Peer) {
			c.mu.Lock()
			defer c.mu.Unlock()
			for name, o := range c.machines {
				if name != m.name {
					all = append(all, Peer{name, o.ctx != nil && o.ctx.Err() == nil})
				}
			}
			return all
		},
		Ask: m.ask, Overseers: func() []string { return c.overseers },
	})
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	c.mu.Lock()
	m.Cosigner, m.ctx = n, ctx
	m.stop = sync.OnceFunc(func() {
		cancel()
		work.Wait()
		m.must(events.Close())
	})
	c.mu.Unlock()
	work.Go(func() { n.Run(ctx) })
	c.t.Cleanup(m.stop)
	return m
}

func (m *machine) ask(ctx context.Context, member, what string, in, out any) error {
	m.c.mu.Lock()
	to := m.c.machines[member]
	if to == nil || to.ctx == nil || to.ctx.Err() != nil || m.c.refuses != nil && m.c.refuses(m.name, member, what) {
		m.c.mu.Unlock()
		return errors.New("no way there")
	}
	n, alive := to.Cosigner, to.ctx
	m.c.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(alive, cancel)()
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	answer, err := n.handlers()[what](ctx, m.peer(), body)
	if err = errors.Join(err, ctx.Err()); err != nil {
		return errors.New(err.Error()) // as over the wire
	}
	if body, err = json.Marshal(answer); err != nil {
		return err
	}
	return json.Unmarshal(body, out)
}

func (m *machine) peer() pki.Peer { return pki.Peer{Name: m.name, Serial: m.serial, Renews: m.renews} }

func (n *Cosigner) handlers() map[string]func(context.Context, pki.Peer, []byte) (any, error) {
	return map[string]func(context.Context, pki.Peer, []byte) (any, error){
		HeadsCall: n.AnswerHeads, RecordsCall: n.AnswerRecords, ConfirmCall: n.AnswerConfirm, AcceptCall: n.AnswerAccept,
	}
}

func (c *cluster) refuse(which func(from, to, what string) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.refuses = which
}

func (m *machine) recordOperation(user string) {
	m.c.t.Helper()
	m.must(m.Events.Append(context.Background(), audit.Event{Kind: audit.Operator, Actor: "root", Detail: map[string]any{"what": "add-user", "name": user}}))
}

func (m *machine) wrongPasswords(n int) {
	for range n {
		m.must(m.Events.Record(context.Background(), audit.Event{Kind: audit.Access, Actor: "stranger", Detail: map[string]any{"reason": "a failed login"}}))
	}
}

// saw appends to the record of guests.
func (m *machine) saw(month string, states ...string) {
	m.must(os.MkdirAll(m.path("chronicle"), 0o700))
	f, err := os.OpenFile(m.path("chronicle", month+".jsonl"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	m.must(err)
	for _, state := range states {
		_, err = fmt.Fprintf(f, `{"look":{"guest":"ehr","state":%q}}`+"\n", state)
		m.must(err)
	}
	m.must(f.Close())
}

func (m *machine) read(path string) []byte {
	m.c.t.Helper()
	b, err := os.ReadFile(path)
	m.must(err)
	return b
}

// edit changes the lines of a file in place.
func (m *machine) edit(path string, change func(lines [][]byte) [][]byte) {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	m.must(err)
	text := bytes.Join(change(slices.Collect(bytes.Lines(m.read(path)))), nil)
	_, err = f.Write(text)
	m.must(err, f.Truncate(int64(len(text))), f.Close())
}

// rechain numbers lines anew, and computes all their hashes.
func rechain(lines [][]byte) (out [][]byte) {
	prev := strings.Repeat("0", 64)
	for i, line := range lines {
		middle := line[bytes.Index(line, []byte(`,"time"`)):bytes.LastIndex(line, []byte(`,"prev"`))]
		body := fmt.Sprintf(`{"seq":%d%s,"prev":%q`, i+1, middle, prev)
		prev = fmt.Sprintf("%x", sha256.Sum256([]byte(body)))
		out = append(out, fmt.Appendf(nil, `%s,"hash":%q}`+"\n", body, prev))
	}
	return out
}

func (c *cluster) eventually(what string, ok func() bool) {
	c.t.Helper()
	for end := time.Now().Add(limit); !ok(); time.Sleep(5 * time.Millisecond) { // a poll, not a wait
		if time.Now().After(end) {
			for _, m := range c.running() {
				m.mu.Lock()
				for name, w := range m.watches {
					c.t.Logf("%s of %s: %s", m.name, name, w.why)
				}
				for name, f := range m.failing {
					c.t.Logf("%s: %s: %s", m.name, name, f.text)
				}
				m.mu.Unlock()
				c.t.Logf("%s: %v %v", m.name, m.Heads(), m.Faults())
			}
			c.t.Fatalf("%s: not within %v", what, limit)
		}
	}
}

func (c *cluster) running() (all []*machine) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.machines {
		if m.ctx != nil && m.ctx.Err() == nil {
			all = append(all, m)
		}
	}
	return all
}

// settle waits until all running members have sealed the contents of their files, hold the same, and have evaluated it.
func (c *cluster) settle() {
	c.t.Helper()
	all := c.running()
	c.eventually("all hold the same", func() bool {
		for _, m := range all {
			if m.ready(m.ctx) != nil || m.flushEvents(m.ctx) != nil || m.feed(m.ctx, m.feeds[0], false) != nil || m.feed(m.ctx, m.feeds[1], false) != nil {
				return false
			}
		}
		for _, m := range all {
			if !slices.Equal(m.Heads(), all[0].Heads()) || slices.ContainsFunc(all, func(o *machine) bool { return o != m && !m.knows(o) }) {
				return false
			}
		}
		return true
	})
}

// knows reports whether m has recorded everything that another member shows, and that member has the cosignature.
func (m *machine) knows(o *machine) bool {
	o.mu.Lock()
	events, reports, counts := o.own[seal.Events].sealed, o.own[seal.Reports].sealed, o.counts
	o.mu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	of := m.memory.Members[o.name]
	return of.current(seal.Events) == events.name && of.current(seal.Reports) == reports.name && events.state().head.IsCosigned() && len(m.memory.Unwritten) == 0 &&
		slices.EqualFunc(of.Counts, counts, func(a count, b seal.Count) bool { return a.Covers(b) })
}

func (m *machine) faultText() string { return fmt.Sprint(m.Faults()) }

// notices waits for an alarm about a member, and for its record in m's own log.
func (m *machine) notices(member, text string) {
	m.c.t.Helper()
	m.c.eventually(m.name+" notices: "+text, func() bool {
		recorded := false
		for e, err := range audit.Read(m.log(), audit.Filter{Kinds: []audit.Kind{audit.LogSeal}}) {
			recorded = recorded || err == nil && e.Detail["what"] == seal.Rewritten && e.Detail["member"] == member && strings.Contains(fmt.Sprint(e.Detail["reason"]), text)
		}
		return recorded && strings.Contains(m.faultText(), "{log-rewritten "+member+" ")
	})
}

// calm checks that no member has found a fault.
func (c *cluster) calm() {
	c.t.Helper()
	c.settle()
	for _, m := range c.running() {
		if s := m.Status(); len(s.Findings) > 0 || slices.ContainsFunc(s.Logs, func(l LogStatus) bool { return l.Head.Log.Number > 1 }) {
			c.t.Fatalf("%s: a false alarm: %+v\n%s", m.name, s.Findings, m.read(m.log()))
		}
	}
}

// export makes an archive, and returns its directory.
func (m *machine) export(label string) string {
	m.c.t.Helper()
	contents, err := m.Export(m.ctx, label, "user:eve")
	m.must(err)
	var packed bytes.Buffer
	dir := m.c.t.TempDir()
	m.must(contents.Write(&packed), archive.Unpack(&packed, dir))
	return dir
}

func keysOf(all ...*machine) (keys []seal.Key) {
	for _, m := range all {
		keys = append(keys, m.key.Key)
	}
	return keys
}

// proven returns the report of an archive from m, and all its events as text.
func (m *machine) proven(keys []seal.Key) (*archive.Report, string) {
	m.c.t.Helper()
	r, err := archive.Verify(os.DirFS(m.export("visit 4711")), archive.Trust{Keys: keys, For: "visit 4711"})
	m.must(err)
	var all strings.Builder
	for e, err := range r.Events(audit.Filter{}) {
		m.must(err)
		fmt.Fprintln(&all, e.Host, e.Kind, e.Detail, e.Cosigned)
	}
	return r, all.String()
}

// Heads are the points of all logs that it holds.
func (m *machine) Heads() (all []seal.Point) {
	for _, b := range m.sealedLogs() {
		all = append(all, b.state().head.Point)
	}
	return all
}
