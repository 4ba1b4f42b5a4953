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
	// The size that Linux takes for that of a serial console.
	screenCols, screenRows = 80, 24
	// screenBegin is how much of what a guest has written makes the first picture, in bytes.
	screenBegin = 64 << 10
	// screenWait is how long a question waits for more of it, in seconds.
	screenWait = 5
	// screensMax bounds the screens that a member keeps. Of more, those that nobody looks at go first.
	screensMax = 100
	// screenKept is how long a screen waits for its page to come back.
	screenKept = time.Minute
	// screenRetry is the pause after a question that nobody has answered, as during a takeover.
	screenRetry = 200 * time.Millisecond
)

// kept is the screen of an open page. The page comes back to it when its connection ends, which it does each minute.
type kept struct {
	*terminal.Screen
	end  string // of the text that is on it
	host string
	used bool      // by a connection
	left time.Time // when that has ended
}

// screens are those of all open pages, by user and the page's own name.
type screens struct {
	mu  sync.Mutex
	all map[[3]string]*kept
}

func newScreens() *screens { return &screens{all: map[[3]string]*kept{}} }

// take finds the screen of a page; nil: there is none any more. give has to be called in the end.
func (s *screens) take(user, guest, id string) (name string, k *kept, give func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, o := range s.all {
		if !o.used && (time.Since(o.left) > screenKept || len(s.all) >= screensMax) {
			if key != [3]string{user, guest, id} {
				delete(s.all, key)
			}
		}
	}
	key := [3]string{user, guest, id}
	k = s.all[key]
	if k == nil || k.used {
		if len(s.all) >= screensMax {
			return "", nil, nil
		}
		key[2] = rand.Text()
		k = &kept{Screen: terminal.New(screenCols, screenRows)}
		s.all[key] = k
	}
	k.used = true
	return key[2], k, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		k.used, k.left = false, time.Now()
	}
}

// screenUpdate is what has changed on a screen.
type screenUpdate struct {
	// ID is the screen's name. The page shows it when it comes back. New says that it begins anew.
	ID  string `json:"id,omitempty"`
	New bool   `json:"new,omitempty"`
	// Gone are lines that have left it at the top, and Rows those that have changed.
	Gone []terminal.Line       `json:"gone,omitempty"`
	Rows map[int]terminal.Line `json:"rows,omitempty"`
	// Arrows and Paste say what the guest's program wants of keys, and Reply is what a terminal answers to it.
	Arrows bool   `json:"arrows,omitempty"`
	Paste  bool   `json:"paste,omitempty"`
	Reply  string `json:"reply,omitempty"`
	Host   string `json:"host,omitempty"`  // that runs the guest, where that is another one
	Waits  string `json:"waits,omitempty"` // why nothing comes just now
}

// screen sends what happens on a guest's console: GET /live/console/{name}?id=ID.
func (w *Web) screen(rw http.ResponseWriter, r *http.Request) {
	v, err := w.visit(r)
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
	id, k, give := w.screens.take(v.who.Name, name, r.URL.Query().Get("id"))
	if k == nil {
		http.Error(rw, "too many serial consoles are open on this member", http.StatusTooManyRequests)
		return
	}
	defer give()
	streams(rw)
	to := http.NewResponseController(rw)
	_ = to.SetReadDeadline(time.Time{}) // the page says nothing more
	say := func(event string, p screenUpdate) bool {
		b, err := json.Marshal(p)
		if err != nil {
			return false
		}
		_ = to.SetWriteDeadline(time.Now().Add(takeWithin))
		_, err = fmt.Fprintf(rw, "%sdata: %s\n\n", event, b)
		return err == nil && to.Flush() == nil
	}
	shown, p := map[int]string{}, screenUpdate{ID: id, New: k.end == ""}
	for begun := time.Now(); r.Context().Err() == nil; {
		if time.Since(begun) >= w.lasting {
			say("event: again\n", p)
			return
		}
		change := w.changes()
		text, err := w.more(v, at, k.end, change)
		if err != nil {
			select {
			case <-change: // it has been asked too early
				continue
			default:
			}
			if p.Waits = asError(err).Message; !say("", p) || !throttle.Sleep(r.Context(), screenRetry) {
				return
			}
			p = screenUpdate{}
			continue
		}
		fresh := k.end == ""
		k.Write(text.Text)
		if p.Reply = k.Reply(); fresh {
			p.Reply = "" // what was asked has been answered, or is not asked any more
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
		if !say("", p) || text.Next == "" && !throttle.Sleep(r.Context(), w.every) {
			return
		}
		p = screenUpdate{}
	}
}

// more is what a guest has written behind a place; "": the newest part. The question ends when something changes: the guest may be elsewhere now.
func (w *Web) more(v *pageRequest, at, after string, change <-chan struct{}) (t consoleText, err error) {
	ctx, cancel := context.WithCancel(v.Context())
	defer cancel()
	go func() {
		select {
		case <-change:
		case <-ctx.Done():
		}
		cancel()
	}()
	path := at + fmt.Sprint(screenBegin)
	if after != "" {
		path += "&" + url.Values{"after": {after}, "wait": {fmt.Sprint(screenWait)}}.Encode()
	}
	asks := *v
	asks.Request = v.WithContext(ctx)
	err = asks.get(path, &t) // before t is read, which one return would leave open
	return t, err
}
