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
	// heartbeatInterval is how often an idle page gets a message, so that it notices the loss of its member.
	heartbeatInterval = 10 * time.Second
	// writeTimeout is how long a browser may take to accept a message.
	writeTimeout = 10 * time.Second
	// defaultStreamLifetime is how long one stream serves an open page. The page then reconnects, and is authenticated
	// again.
	defaultStreamLifetime = time.Minute
	maxPath               = 2000
	// coalesceDelay is how long an open page waits for further changes after one.
	coalesceDelay = 100 * time.Millisecond
)

// pageUpdate is a change to the lines of a page's HTML.
type pageUpdate struct {
	Title string `json:"title,omitempty"`
	// All is the whole content, sent while there is no common base for a diff.
	All string `json:"all,omitempty"`
	// Cuts are the replaced lines, last ones first.
	Cuts []splice `json:"cuts,omitempty"`
	// Digest is what a polling page sends with its next request.
	Digest string `json:"digest,omitempty"`
}

type splice struct {
	At    int      `json:"at"`
	Drop  int      `json:"drop,omitempty"`
	Lines []string `json:"lines,omitempty"`
}

// setStreamHeaders sets the headers of an event stream. Without them nginx would buffer it.
func setStreamHeaders(rw http.ResponseWriter) {
	rw.Header().Set("Content-Type", "text/event-stream")
	rw.Header().Set("X-Accel-Buffering", "no")
}

// changeSignal returns a channel that is closed when something changes, or nil if the API does not report changes.
func (w *Web) changeSignal() <-chan struct{} {
	if a, ok := w.api.(interface{ Changes() <-chan struct{} }); ok {
		return a.Changes()
	}
	return nil
}

func digest(main string) string {
	sum := sha256.Sum256([]byte(main))
	return hex.EncodeToString(sum[:8])
}

// diffLines returns the splices that turn was into is.
func diffLines(was, is []string) (cuts []splice) {
	if len(was) != len(is) { // lines were added or removed
		begin := 0
		for begin < min(len(was), len(is)) && was[begin] == is[begin] {
			begin++
		}
		end := 0
		for end < min(len(was), len(is))-begin && was[len(was)-1-end] == is[len(is)-1-end] {
			end++
		}
		return []splice{{At: begin, Drop: len(was) - end - begin, Lines: is[begin : len(is)-end]}}
	}
	for i := len(is) - 1; i >= 0; i-- {
		end := i + 1
		for i >= 0 && was[i] != is[i] {
			i--
		}
		if i+1 < end {
			cuts = append(cuts, splice{At: i + 1, Drop: end - i - 1, Lines: is[i+1 : end]})
		}
	}
	return cuts
}

// live keeps an open page up to date: GET /live?page=PATH&have=DIGEST. It streams changes, and otherwise only
// heartbeats. With once=1 it responds once, for polling: browsers open few connections per server, so not every page
// can have a stream.
func (w *Web) live(rw http.ResponseWriter, r *http.Request) {
	path := r.URL.Query().Get("page")
	if !strings.HasPrefix(path, "/") || len(path) > maxPath || strings.HasPrefix(path, "/live") || strings.HasPrefix(path, "/assets/") {
		http.Error(rw, "page must be a path, such as /guests", http.StatusBadRequest)
		return
	}
	if r.URL.Query().Get("once") != "" {
		made, err := w.renderInternal(r, path)
		if err != nil {
			http.Error(rw, err.Error(), http.StatusBadRequest)
			return
		}
		n := pageUpdate{Title: made.title, Digest: digest(made.main)}
		if n.Digest != r.URL.Query().Get("have") {
			n.All = made.main
		}
		rw.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(rw).Encode(n)
		return
	}
	setStreamHeaders(rw)
	to := http.NewResponseController(rw)
	_ = to.SetReadDeadline(time.Time{}) // the browser sends nothing more
	send := func(text string) bool {
		_ = to.SetWriteDeadline(time.Now().Add(writeTimeout))
		_, err := fmt.Fprint(rw, text)
		return err == nil && to.Flush() == nil
	}
	if !send("retry: 1000\n\n") {
		return
	}
	var lines []string // the browser's current lines; nil if unknown
	have, again := r.URL.Query().Get("have"), r.URL.Query().Get("lines") != ""
	title, lastSent, begun := "", time.Now(), time.Now()
	tick := time.NewTicker(w.refreshInterval)
	defer tick.Stop()
	for {
		change := w.changeSignal()
		made, err := w.renderInternal(r, path)
		if err != nil {
			return
		}
		n := pageUpdate{}
		switch now := strings.Split(made.main, "\n"); {
		case lines != nil:
			n.Cuts = diffLines(lines, now)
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
			if err != nil || !send("data: "+string(b)+"\n\n") {
				return
			}
			lastSent = time.Now()
		case time.Since(lastSent) >= heartbeatInterval:
			if !send("event: still\ndata: 0\n\n") {
				return
			}
			lastSent = time.Now()
		}
		if time.Since(begun) >= w.streamLifetime {
			send("event: again\ndata: " + digest(made.main) + "\n\n")
			return
		}
		select {
		case <-tick.C:
		case <-change:
			// Changes come in bursts: the loss of a host affects many guests.
			if !throttle.Sleep(r.Context(), coalesceDelay) {
				return
			}
			w.cache.invalidate(change)
		case <-r.Context().Done():
			return
		}
	}
}
