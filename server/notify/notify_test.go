package notify

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/pollux-ha/pollux/cluster/alarms"
	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/incident"
	"github.com/pollux-ha/pollux/cluster/raftstate/docstore"
	"github.com/pollux-ha/pollux/server/notify/deliver"
)

// hall is a cluster as its dispatchers see it: one document store, some alarms, and what has arrived at receivers.
type hall struct {
	mu        sync.Mutex
	table     docstore.Table
	index     uint64
	posts     int
	cut       map[string]bool // members that reach no majority
	off       map[string]bool
	lame      map[string]bool // members that reach no receiver
	slow      map[string]time.Duration
	alarms    map[string]alarms.Alarm
	incidents []incident.Incident
	arrived   []string
	notes     []string
	send      func(context.Context, alert.Receiver, deliver.Letter) error // nil: to arrived
}

// seat is the document store as one member has it. One that is cut off goes on with what it knew.
type seat struct {
	*hall
	member string
	known  *docstore.Table
}

func (s seat) view() *docstore.Table {
	if s.cut[s.member] {
		return s.known
	}
	b, _ := json.Marshal(s.table)
	*s.known = docstore.Table{}
	_ = json.Unmarshal(b, s.known)
	return s.known
}

func (s seat) Document(kind, name string) docstore.Document {
	s.mu.Lock()
	defer s.mu.Unlock()
	d, ok := s.view().Get(kind, name)
	if !ok {
		d = docstore.Document{Kind: kind, Name: name}
	}
	d.Seen = s.index
	return d
}

func (s seat) Documents(kind string) []docstore.Document {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view().List(kind)
}

func (s seat) Post(_ context.Context, old docstore.Document, body any, by string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cut[s.member] {
		return errors.New("no majority")
	}
	c := docstore.Change{Kind: old.Kind, Name: old.Name, Replaces: old.Version, Seen: old.Seen, By: by}
	if body != nil {
		c.Body, _ = json.Marshal(body)
	}
	s.index++
	s.posts++
	if refused := s.table.Apply(c, s.index); refused != "" {
		return errors.New(refused)
	}
	return nil
}

func openHall() *hall {
	return &hall{cut: map[string]bool{}, off: map[string]bool{}, lame: map[string]bool{}, slow: map[string]time.Duration{}, alarms: map[string]alarms.Alarm{}}
}

var all = []string{"a", "b", "w"}

// notifier is the one of a member. w leads where it can.
func (h *hall) notifier(member string) *Notifier {
	return New(Deps{
		Member: member, Cluster: "c", DocumentStore: seat{h, member, &docstore.Table{}}, Log: zap.NewNop(), Pages: func() []string { return nil },
		Alive: func() (alive []string) {
			h.mu.Lock()
			defer h.mu.Unlock()
			for _, m := range all {
				if m == member || !h.off[m] && h.cut[m] == h.cut[member] {
					alive = append(alive, m)
				}
			}
			return alive
		},
		Leader:       func() string { return "w" },
		Incidents:    h.allIncidents,
		LogOperation: func(context.Context, string, string, map[string]any) error { return nil },
		Note: func(detail map[string]any) {
			h.mu.Lock()
			defer h.mu.Unlock()
			h.notes = append(h.notes, fmt.Sprint(detail))
		},
		Send: func(ctx context.Context, r alert.Receiver, l deliver.Letter) error {
			if h.send != nil {
				return h.send(ctx, r, l)
			}
			var takes time.Duration
			h.set(func() { takes = h.slow[member] })
			time.Sleep(takes)
			h.mu.Lock()
			defer h.mu.Unlock()
			if h.lame[member] {
				return errors.New("no route to host")
			}
			text := member + " " + r.Name
			for _, part := range []struct {
				what string
				all  []alarms.Alarm
			}{{"new", l.New}, {"over", l.Over}, {"still", l.Still}} {
				for _, a := range part.all {
					text += " " + part.what + ":" + a.ID
				}
			}
			h.arrived = append(h.arrived, text)
			return nil
		},
	})
}

// begin runs the dispatchers of all members. The function that it returns ends one.
func (h *hall) begin(t *testing.T) (end func(member string)) {
	stops := map[string]func(){}
	for _, m := range all {
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			h.notifier(m).Run(ctx, func(context.Context) (list []alarms.Alarm, err error) {
				h.mu.Lock()
				defer h.mu.Unlock()
				for _, a := range h.alarms {
					list = append(list, a)
				}
				return list, nil
			})
		}()
		stops[m] = sync.OnceFunc(func() { cancel(); <-done })
	}
	t.Cleanup(func() {
		for _, stop := range stops {
			stop()
		}
	})
	return func(member string) {
		h.set(func() { h.off[member] = true })
		stops[member]()
	}
}

func (h *hall) set(f func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f()
}

func (h *hall) raise(ids ...string) {
	h.set(func() {
		for _, id := range ids {
			h.alarms[id] = alarms.Alarm{ID: id, Severity: alarms.Critical, Text: id}
		}
	})
}

func (h *hall) clear(ids ...string) {
	h.set(func() {
		for _, id := range ids {
			delete(h.alarms, id)
		}
	})
}

// got takes what has arrived since the last time.
func (h *hall) got() (got []string) {
	h.set(func() { got, h.arrived = h.arrived, nil })
	return got
}

func receiver(name string) alert.Receiver {
	r := alert.Receiver{Settings: alert.Settings{Name: name, Kind: alert.Email, Server: "mail.example", To: []string{"ann@hospital.example"}, RemindSeconds: -1}}
	r.SetDefaults()
	return r
}

func (h *hall) expect(t *testing.T, what string, want ...string) {
	t.Helper()
	if got := h.got(); !slices.Equal(got, want) {
		t.Errorf("%s: arrived %q, want %q", what, got, want)
	}
}

// One member sends, another takes over when it is lost or reaches no receiver, and nothing is sent twice or dropped.
func TestOneMemberNotifies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openHall()
		end := h.begin(t)
		if err := h.notifier("a").Add(t.Context(), receiver("night"), false, "op"); err != nil {
			t.Fatal(err)
		}
		h.raise("x", "y")
		time.Sleep(30 * time.Second)
		h.expect(t, "two alarms", "w night new:x new:y")
		time.Sleep(10 * time.Minute)
		h.expect(t, "nothing happens")

		end("w")
		h.clear("x")
		h.raise("z")
		time.Sleep(5 * time.Minute)
		h.expect(t, "w is lost", "a night new:z still:y", "a night over:x still:y still:z")

		h.set(func() { h.lame["a"] = true })
		h.clear("y", "z")
		time.Sleep(5 * time.Minute)
		h.expect(t, "a has no route to the receiver", "b night over:y over:z")
		if got := h.notifier("b").Receivers()[0].Record; got.By != "b" || !strings.Contains(got.Failures["a"].Text, "no route") {
			t.Errorf("the record is %+v", got)
		}
		if got := h.notifier("b").Alarms(); len(got) != 0 {
			t.Errorf("an alarm although b reaches the receiver: %+v", got)
		}
	})
}

// While a message of one member is in flight, another one reports a further alarm. Its end is reported as well.
func TestOneNotifiesOfMoreMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openHall()
		h.begin(t)
		if err := h.notifier("a").Add(t.Context(), receiver("night"), false, "op"); err != nil {
			t.Fatal(err)
		}
		h.set(func() { h.slow["w"] = 25 * time.Second })
		h.raise("x")
		time.Sleep(16 * time.Second) // w has begun
		h.raise("y")
		h.set(func() { h.off["w"] = true })
		time.Sleep(15 * time.Second)
		h.expect(t, "the others don't see w", "a night new:x new:y")
		h.set(func() { h.off["w"], h.slow["w"] = false, 0 })
		time.Sleep(10 * time.Second)
		h.expect(t, "the message of w", "w night new:x")
		h.clear("y")
		time.Sleep(5 * time.Minute)
		if got := h.got(); len(got) != 1 || !strings.Contains(got[0], "over:y") {
			t.Errorf("its end arrived as %q", got)
		}
	})
}

// Without a majority members keep notifying, and afterwards they agree on what was sent.
func TestWithoutAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openHall()
		h.begin(t)
		if err := h.notifier("a").Add(t.Context(), receiver("night"), false, "op"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		h.set(func() { h.cut["a"], h.cut["b"], h.cut["w"] = true, true, true })
		h.raise("no-majority")
		time.Sleep(10 * time.Minute)
		// Each has waited for its turn, and has not learned of the others' messages. That is better than silence.
		if got := h.got(); len(got) == 0 || got[0] != "w night new:no-majority" || len(got) > len(all) {
			t.Errorf("arrived: %q", got)
		}
		h.set(func() { clear(h.cut) })
		time.Sleep(3 * time.Minute)
		h.expect(t, "they have met again")
		h.clear("no-majority")
		time.Sleep(10 * time.Minute)
		if got := h.got(); len(got) != 1 || !strings.HasSuffix(got[0], "over:no-majority") {
			t.Errorf("the end arrived as %q", got)
		}
	})
}

// A receiver that no member reaches raises an alarm, which is sent to the other receivers. It is retried with backoff,
// and misses nothing.
func TestUnreachableReceiver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openHall()
		h.begin(t)
		d := h.notifier("a")
		if err := d.Add(t.Context(), receiver("night"), false, "op"); err != nil {
			t.Fatal(err)
		}
		h.set(func() { h.lame["a"], h.lame["b"], h.lame["w"] = true, true, true })
		h.raise("x")
		time.Sleep(6*time.Hour + pollInterval/2) // between two ticks, so that no notifier sends during the next steps
		if got := d.Alarms(); len(got) != 1 || got[0].Subject != "night" || !strings.Contains(got[0].Detail, "no route") {
			t.Errorf("the alarms are %+v", got)
		}
		if h.posts > 100 {
			t.Errorf("%d changes of the document store in 6 hours", h.posts)
		}
		e, err := d.Find("night")
		if err != nil {
			t.Fatal(err)
		}
		if err := d.Test(t.Context(), e); err == nil {
			t.Error("a test that does not arrive has arrived")
		}
		h.set(func() { clear(h.lame) })
		if err := d.Test(t.Context(), e); err != nil {
			t.Error(err)
		}
		if got := d.Alarms(); len(got) != 0 {
			t.Errorf("it is reached, and there is still an alarm: %+v", got)
		}
		h.got() // the test
		time.Sleep(20 * time.Second)
		if got := h.got(); len(got) != 1 || !strings.HasSuffix(got[0], "new:x") {
			t.Errorf("after a test that has arrived: %q", got)
		}
	})
}

// Automated receivers are notified of each alarm at once, and the document store still changes at most once a minute.
func TestAutomatedReceiversAndTheDocumentStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openHall()
		h.begin(t)
		r := alert.Receiver{Settings: alert.Settings{Name: "siem", Kind: alert.Syslog, Server: "log.example"}}
		r.SetDefaults()
		beat := alert.Receiver{Settings: alert.Settings{Name: "beat", Kind: alert.Heartbeat}, Secrets: alert.Secrets{URL: "https://beat.example/x"}}
		if err := errors.Join(h.notifier("a").Add(t.Context(), r, false, "op"), h.notifier("a").Add(t.Context(), beat, false, "op")); err != nil {
			t.Fatal(err)
		}
		before := h.posts
		for i := range 60 {
			h.raise(fmt.Sprint("x", i))
			time.Sleep(10 * time.Second)
		}
		time.Sleep(2 * time.Minute)
		news, beats := 0, 0
		for _, line := range h.got() {
			news += strings.Count(line, "new:")
			if strings.Contains(line, " beat") {
				beats++
			}
		}
		if news != 60 || beats < 10 || beats > 13 {
			t.Errorf("%d of 60 alarms were reported, and %d heartbeats came in 12 minutes", news, beats)
		}
		if n := h.posts - before; n > 14 {
			t.Errorf("the document store has changed %d times in 12 minutes", n)
		}
	})
}

// A changed receiver is notified again, and a removed one gets nothing.
func TestReceiversChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openHall()
		h.begin(t)
		d := h.notifier("b")
		if err := d.Add(t.Context(), receiver("night"), false, "op"); err != nil {
			t.Fatal(err)
		}
		h.raise("x")
		time.Sleep(time.Minute)
		h.expect(t, "an alarm", "w night new:x")
		if err := d.Add(t.Context(), receiver("night"), false, "op"); err == nil {
			t.Error("two receivers have one name")
		}
		if err := d.Add(t.Context(), receiver("night"), true, "op"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		h.expect(t, "it was replaced", "w night new:x")
		if err := d.Remove(t.Context(), "night", "op"); err != nil {
			t.Fatal(err)
		}
		h.clear("x")
		time.Sleep(time.Hour)
		h.expect(t, "it was removed")
		if got := d.Receivers(); len(got) != 0 || len(h.table.Documents) != 0 {
			t.Errorf("left: %+v %+v", got, h.table.Documents)
		}
	})
}

// Each part is within its own limit, but together they do not fit in the document store. That is reported before the
// operation is logged.
func TestAReceiverThatIsTooLong(t *testing.T) {
	r := alert.Receiver{Settings: alert.Settings{Name: "chat", Kind: alert.Webhook, Format: alert.Template, Template: `{"text":"` + strings.Repeat("<", 4000) + `"}`}, Secrets: alert.Secrets{URL: "https://chat.example/x"}}
	r.SetDefaults()
	d := openHall().notifier("a")
	d.LogOperation = func(context.Context, string, string, map[string]any) error {
		t.Error("the operation was logged")
		return nil
	}
	if err := d.Add(t.Context(), r, false, "op"); err == nil || !strings.Contains(err.Error(), "shorten its") {
		t.Error(err)
	}
}

// office is a mail server that runs outside of a test's simulated time. refuse returns its reply for an address; empty:
// it accepts the mail.
type office struct {
	net.Listener
	refuse func(address string) string
	mu     sync.Mutex
	taken  map[string]int
}

func openOffice(t *testing.T, refuse func(address string) string) *office {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	o := &office{Listener: l, refuse: refuse, taken: map[string]int{}}
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go o.talk(c)
		}
	}()
	return o
}

func (o *office) talk(c net.Conn) {
	defer c.Close()
	fmt.Fprint(c, "220 mail.example\r\n")
	to, data := "", false
	for r := bufio.NewScanner(c); r.Scan(); {
		answer := "250 well"
		o.mu.Lock()
		switch rcpt, is := strings.CutPrefix(r.Text(), "RCPT TO:"); {
		case data && r.Text() != ".":
			answer = ""
		case data:
			data = false
			o.taken[to]++
		case is:
			to, _, _ = strings.Cut(strings.Trim(rcpt, "<>"), "@")
			answer = cmp.Or(o.refuse(to), answer)
		case r.Text() == "DATA":
			data, answer = true, "354 go on"
		}
		o.mu.Unlock()
		if answer != "" {
			fmt.Fprint(c, answer+"\r\n")
		}
	}
}

// notifyOfAlarm sends an alarm to a receiver with these addresses at the office.
func (o *office) notifyOfAlarm(t *testing.T, h *hall, to ...string) {
	t.Helper()
	h.begin(t)
	r := receiver("night")
	r.Server, r.Security, r.To = o.Addr().String(), alert.Plain, nil
	for _, name := range to {
		r.To = append(r.To, name+"@hospital.example")
	}
	if err := h.notifier("a").Add(t.Context(), r, false, "op"); err != nil {
		t.Fatal(err)
	}
	h.raise("x")
}

// A mail server defers one of its addresses for a while. The others are notified once, and that one as soon as the
// server accepts its mail. That another address is rejected is reported.
func TestAnAddressIsNotifiedLater(t *testing.T) {
	tries := 0
	o := openOffice(t, func(address string) string {
		if address == "bob" {
			if tries++; tries <= 5 {
				return "451 4.7.1 come back later"
			}
		}
		return map[string]string{"gone": "550 5.1.1 nobody of this name"}[address]
	})
	synctest.Test(t, func(t *testing.T) {
		h := openHall()
		h.send = deliver.Send
		o.notifyOfAlarm(t, h, "ann", "bob", "gone")
		time.Sleep(30 * time.Minute)
		o.mu.Lock()
		defer o.mu.Unlock()
		if want := map[string]int{"ann": 1, "bob": 1}; !maps.Equal(o.taken, want) {
			t.Errorf("mails were taken for %v, want %v", o.taken, want)
		}
		if got := h.notifier("b").Alarms(); len(got) != 1 || got[0].Subject == "night" || !strings.Contains(got[0].Text, "1 of the 3 addresses") || !strings.Contains(got[0].Detail, "gone@") {
			t.Errorf("the alarms are %+v", got)
		}
	})
}

// A server that has deferred an address and then goes away is not retried again and again for it.
func TestAServerEndsMeanwhile(t *testing.T) {
	o := openOffice(t, func(address string) string { return map[string]string{"bob": "451 4.7.1 come back later"}[address] })
	synctest.Test(t, func(t *testing.T) {
		h := openHall()
		tries := 0
		h.send = func(ctx context.Context, r alert.Receiver, l deliver.Letter) error {
			err := deliver.Send(ctx, r, l)
			o.Close()
			h.set(func() { tries++ })
			return err
		}
		o.notifyOfAlarm(t, h, "ann", "bob")
		time.Sleep(time.Hour)
		h.set(func() {
			if tries < 5 || tries > 15 {
				t.Errorf("%d attempts within an hour", tries)
			}
		})
	})
}
