package web

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	// stillHere is how often an open page hears something where nothing happens, so that it notices the loss of its member.
	stillHere = 10 * time.Second
	// takeWithin is how long a browser may take for a message.
	takeWithin = 10 * time.Second
	// lasting is how long one connection serves an open page. Then the page asks again, and has to show who looks.
	lasting = time.Minute
	maxPath = 2000
	// together is how long an open page waits for more changes after one.
	together = 100 * time.Millisecond
)

// news is what has changed in a page: lines of its HTML.
type news struct {
	Title string `json:"title,omitempty"`
	// All is the whole of it, where the page does not know yet from which lines changes count.
	All string `json:"all,omitempty"`
	// Cuts are lines that are replaced, the last ones first.
	Cuts []cut `json:"cuts,omitempty"`
	// Digest tells the page of the next question, where the page asks by itself.
	Digest string `json:"digest,omitempty"`
}

type cut struct {
	At    int      `json:"at"`
	Drop  int      `json:"drop,omitempty"`
	Lines []string `json:"lines,omitempty"`
}

// streams has an answer reach the browser piece by piece. nginx collects others before it passes them on.
func streams(rw http.ResponseWriter) {
	rw.Header().Set("Content-Type", "text/event-stream")
	rw.Header().Set("X-Accel-Buffering", "no")
}

// changes is closed when something changes; nil: nobody tells of that.
func (w *Web) changes() <-chan struct{} {
	if a, tells := w.api.(interface{ Changes() <-chan struct{} }); tells {
		return a.Changes()
	}
	return nil
}

func digest(main string) string {
	sum := sha256.Sum256([]byte(main))
	return hex.EncodeToString(sum[:8])
}

// changes are what makes the lines of is from those of was.
func changes(was, is []string) (cuts []cut) {
	if len(was) != len(is) { // something has come or gone
		begin := 0
		for begin < min(len(was), len(is)) && was[begin] == is[begin] {
			begin++
		}
		end := 0
		for end < min(len(was), len(is))-begin && was[len(was)-1-end] == is[len(is)-1-end] {
			end++
		}
		return []cut{{At: begin, Drop: len(was) - end - begin, Lines: is[begin : len(is)-end]}}
	}
	for i := len(is) - 1; i >= 0; i-- {
		end := i + 1
		for i >= 0 && was[i] != is[i] {
			i--
		}
		if i+1 < end {
			cuts = append(cuts, cut{At: i + 1, Drop: end - i - 1, Lines: is[i+1 : end]})
		}
	}
	return cuts
}

// live keeps an open page up to date: GET /live?page=PATH&have=DIGEST. It sends what has changed, and next to nothing otherwise. With once=1 it
// answers once: browsers open few connections to one server, so not every page can have one of its own.
func (w *Web) live(rw http.ResponseWriter, r *http.Request) {
	path := r.URL.Query().Get("page")
	if !strings.HasPrefix(path, "/") || len(path) > maxPath || strings.HasPrefix(path, "/live") || strings.HasPrefix(path, "/assets/") {
		http.Error(rw, "page must be a path, such as /guests", http.StatusBadRequest)
		return
	}
	if r.URL.Query().Get("once") != "" {
		made, err := w.within(r, path)
		if err != nil {
			http.Error(rw, err.Error(), http.StatusBadRequest)
			return
		}
		n := news{Title: made.title, Digest: digest(made.main)}
		if n.Digest != r.URL.Query().Get("have") {
			n.All = made.main
		}
		rw.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(rw).Encode(n)
		return
	}
	streams(rw)
	to := http.NewResponseController(rw)
	_ = to.SetReadDeadline(time.Time{}) // the page says nothing more
	say := func(text string) bool {
		_ = to.SetWriteDeadline(time.Now().Add(takeWithin))
		_, err := fmt.Fprint(rw, text)
		return err == nil && to.Flush() == nil
	}
	if !say("retry: 1000\n\n") {
		return
	}
	var lines []string // that the page has; nil: it has others than those of its next look
	have, again := r.URL.Query().Get("have"), r.URL.Query().Get("lines") != ""
	title, said, begun := "", time.Now(), time.Now()
	tick := time.NewTicker(w.every)
	defer tick.Stop()
	for {
		change := w.changes()
		made, err := w.within(r, path)
		if err != nil {
			return
		}
		n := news{}
		switch now := strings.Split(made.main, "\n"); {
		case lines != nil:
			n.Cuts = changes(lines, now)
			lines = now
		case digest(made.main) != have:
			n.All, lines = made.main, now
		case again:
			lines = now
		}
		if made.title != title && (title != "" || n.All != "") {
			n.Title = made.title
		}
		title = made.title
		switch {
		case n.Title != "" || n.All != "" || n.Cuts != nil:
			b, err := json.Marshal(n)
			if err != nil || !say("data: "+string(b)+"\n\n") {
				return
			}
			said = time.Now()
		case time.Since(said) >= stillHere:
			if !say("event: still\ndata: 0\n\n") {
				return
			}
			said = time.Now()
		}
		if time.Since(begun) >= w.lasting {
			say("event: again\ndata: " + digest(made.main) + "\n\n")
			return
		}
		select {
		case <-tick.C:
		case <-change:
			// Changes come together: a host that is lost takes many guests along.
			if !throttle.Sleep(r.Context(), together) {
				return
			}
			w.looks.forget(change)
		case <-r.Context().Done():
			return
		}
	}
}
