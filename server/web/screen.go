package web

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/throttle"
	"github.com/pollux-ha/pollux/server/api"
	"github.com/pollux-ha/pollux/server/web/terminal"
)

const (
	// The size that Linux assumes for a serial console.
	screenCols, screenRows = 80, 24
	// initialOutputBytes is how much past output is replayed to draw the first screen.
	initialOutputBytes = 64 << 10
	// screenWait is how long a request waits for more output, in seconds.
	screenWait = 5
	// maxScreens limits the screens that a member keeps. At the limit, unused ones are evicted.
	maxScreens = 100
	// screenIdleTimeout is how long a screen is kept for its page to reconnect.
	screenIdleTimeout = time.Minute
	// screenRetry is the delay after a failed request, for example during a failover.
	screenRetry = 200 * time.Millisecond
)

// terminalSession is the terminal of an open page. The page reattaches to it when its stream ends, which happens every
// minute.
type terminalSession struct {
	*terminal.Screen
	end  string // cursor at the end of the output written to it
	host string
	used bool      // a stream is attached
	left time.Time // when the last stream ended
}

// screens holds the terminals of all open pages, by user, guest and ID.
type screens struct {
	mu  sync.Mutex
	all map[[3]string]*terminalSession
}

func newScreens() *screens { return &screens{all: map[[3]string]*terminalSession{}} }

// acquire returns a page's terminal, or a new one if it is gone or in use. k is nil if there are too many. The caller
// must call release when done.
func (s *screens) acquire(user, guest, id string) (name string, k *terminalSession, release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, o := range s.all {
		if !o.used && (time.Since(o.left) > screenIdleTimeout || len(s.all) >= maxScreens) {
			if key != [3]string{user, guest, id} {
				delete(s.all, key)
			}
		}
	}
	key := [3]string{user, guest, id}
	k = s.all[key]
	if k == nil || k.used {
		if len(s.all) >= maxScreens {
			return "", nil, nil
		}
		key[2] = rand.Text()
		k = &terminalSession{Screen: terminal.New(screenCols, screenRows)}
		s.all[key] = k
	}
	k.used = true
	return key[2], k, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		k.used, k.left = false, time.Now()
	}
}

// screenUpdate is a change to a screen.
type screenUpdate struct {
	// ID identifies the screen when the page reconnects. New is true if it starts empty.
	ID  string `json:"id,omitempty"`
	New bool   `json:"new,omitempty"`
	// Gone are the lines that scrolled off the top, and Rows those that changed.
	Gone []terminal.Line       `json:"gone,omitempty"`
	Rows map[int]terminal.Line `json:"rows,omitempty"`
	// Arrows and Paste are the keyboard modes that the guest has set. Reply is the terminal's reply to its queries.
	Arrows bool   `json:"arrows,omitempty"`
	Paste  bool   `json:"paste,omitempty"`
	Reply  string `json:"reply,omitempty"`
	Host   string `json:"host,omitempty"`  // the guest's host, if it has changed
	Waits  string `json:"waits,omitempty"` // why no output is arriving
}

// streamConsole streams a guest's serial console: GET /live/console/{name}?id=ID.
func (w *Web) streamConsole(rw http.ResponseWriter, r *http.Request) {
	v, err := w.newPageRequest(r)
	name := r.PathValue("name")
	at := "/guests/" + url.PathEscape(name) + "/console?bytes="
	if err == nil && !v.who.can(api.TypeOnConsole) {
		err = console.Errorf(console.CodeForbidden, "the serial console requires the operator or administrator role")
	}
	if err != nil {
		e := asError(err)
		http.Error(rw, e.Message, e.Code.HTTPStatus())
		return
	}
	id, k, release := w.screens.acquire(v.who.Name, name, r.URL.Query().Get("id"))
	if k == nil {
		http.Error(rw, "too many serial consoles are open on this member", http.StatusTooManyRequests)
		return
	}
	defer release()
	setStreamHeaders(rw)
	to := http.NewResponseController(rw)
	_ = to.SetReadDeadline(time.Time{}) // the browser sends nothing more
	send := func(event string, p screenUpdate) bool {
		b, err := json.Marshal(p)
		if err != nil {
			return false
		}
		_ = to.SetWriteDeadline(time.Now().Add(writeTimeout))
		_, err = fmt.Fprintf(rw, "%sdata: %s\n\n", event, b)
		return err == nil && to.Flush() == nil
	}
	shown, p := map[int]string{}, screenUpdate{ID: id, New: k.end == ""}
	for begun := time.Now(); r.Context().Err() == nil; {
		if time.Since(begun) >= w.streamLifetime {
			send("event: again\n", p)
			return
		}
		change := w.changeSignal()
		text, err := w.readOutput(v, at, k.end, change)
		if err != nil {
			select {
			case <-change: // interrupted by a change; retry at once
				continue
			default:
			}
			if p.Waits = asError(err).Message; !send("", p) || !throttle.Sleep(r.Context(), screenRetry) {
				return
			}
			p = screenUpdate{}
			continue
		}
		fresh := k.end == ""
		k.Write(text.Text)
		if p.Reply = k.Reply(); fresh {
			p.Reply = "" // queries in replayed output are stale
		}
		if text.Host != k.host {
			k.host, p.Host = text.Host, text.Host
		}
		k.end = text.Next
		if gone := k.Gone(); text.Next != "" || p.New {
			p.Gone = gone
		}
		p.Rows = map[int]terminal.Line{}
		for i, l := range k.Lines() {
			if now := fmt.Sprint(l); now != shown[i] || p.ID != "" {
				shown[i], p.Rows[i] = now, l
			}
		}
		p.Arrows, p.Paste = k.Keys()
		if !send("", p) || text.Next == "" && !throttle.Sleep(r.Context(), w.refreshInterval) {
			return
		}
		p = screenUpdate{}
	}
}

// readOutput returns a guest's output after a cursor, or the latest output if after is empty. It is cancelled when
// something changes, because the guest may have moved.
func (w *Web) readOutput(v *pageRequest, at, after string, change <-chan struct{}) (t consoleText, err error) {
	ctx, cancel := context.WithCancel(v.Context())
	defer cancel()
	go func() {
		select {
		case <-change:
		case <-ctx.Done():
		}
		cancel()
	}()
	path := at + fmt.Sprint(initialOutputBytes)
	if after != "" {
		path += "&" + url.Values{"after": {after}, "wait": {fmt.Sprint(screenWait)}}.Encode()
	}
	req := *v
	req.Request = v.WithContext(ctx)
	err = req.get(path, &t) // separate, because a single return would not order the call and the read of t
	return t, err
}
