// Package web is the web console: server-rendered pages that every member serves, and that update while they are open.
// It reads and changes everything through the API, as the logged-in user, so it can do nothing that the user may not.
package web

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"time"

	"github.com/pollux-ha/pollux/console"
)

//go:embed assets
var assets embed.FS

// Web serves the pages. It expects authenticated requests, which api.Server.Mount ensures.
type Web struct {
	api             API
	members         func() []Member
	mux             *http.ServeMux
	cache           *responseCache
	screens         *screens
	refreshInterval time.Duration // between re-renderings of an open page
	streamLifetime  time.Duration // of one event stream
	started         string        // identifies this process; the ETag of assets
}

// Member is a member that serves the console.
type Member struct {
	Name string `json:"name"`
	URL  string `json:"url"` // like https://10.77.1.1:7702
}

const defaultRefreshInterval = time.Second

// New returns the console's handler. members returns those that a page may switch to if this one dies; it may be nil.
func New(api API, members func() []Member) *Web {
	if members == nil {
		members = func() []Member { return nil }
	}
	w := &Web{api: api, members: members, mux: http.NewServeMux(), cache: newResponseCache(), screens: newScreens(), refreshInterval: defaultRefreshInterval, streamLifetime: defaultStreamLifetime, started: fmt.Sprint(time.Now().UnixNano())}
	pageTemplates() // parse now, so that no request waits for it
	files, err := fs.Sub(assets, "assets")
	if err != nil {
		panic(err) // they are embedded
	}
	static := http.StripPrefix("/assets/", http.FileServerFS(files))
	w.mux.HandleFunc("GET /assets/", func(rw http.ResponseWriter, r *http.Request) {
		rw.Header().Set("Cache-Control", "no-cache") // another version may serve the next request
		rw.Header().Set("ETag", `"`+w.started+`"`)
		static.ServeHTTP(rw, r)
	})
	for _, p := range pages() {
		w.mux.HandleFunc("GET "+p.path, func(rw http.ResponseWriter, r *http.Request) { w.show(rw, r, p, nil) })
	}
	for _, f := range forms() {
		w.mux.HandleFunc("POST "+f.path, func(rw http.ResponseWriter, r *http.Request) { w.submit(rw, r, f) })
	}
	w.mux.HandleFunc("GET /manual/{folder}/{picture}", manualImage)
	w.mux.HandleFunc("POST /images/keep-alive", keepAlive)
	w.mux.HandleFunc("GET /live", w.live)
	w.mux.HandleFunc("GET /live/console/{name}", w.streamConsole)
	w.mux.HandleFunc("POST /guests/{name}/console/keys", w.keys)
	w.mux.HandleFunc("GET /live/screen/{name}", w.streamFrames)
	w.mux.HandleFunc("POST /guests/{name}/screen/input", w.input)
	w.mux.HandleFunc("GET /events/{file}", w.export)
	w.mux.HandleFunc("POST /seals/archive", w.archive)
	w.mux.HandleFunc("POST /guests/{name}/files/{point}", w.downloadFiles)
	w.mux.HandleFunc("POST /support", w.supportBundle)
	w.mux.HandleFunc("GET /reports/report.csv", w.download)
	w.mux.HandleFunc("GET /reports/report.json", w.download)
	w.mux.HandleFunc("/", func(rw http.ResponseWriter, r *http.Request) {
		w.fail(rw, r, &console.Error{Code: codeNoPage, Message: "Page not found."})
	})
	return w
}

// codeNoPage is the console's own error code. The API does not use it.
const codeNoPage console.Code = "no_such_page"

func (w *Web) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	h := rw.Header()
	h.Set("Content-Security-Policy", w.contentSecurityPolicy())
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	w.mux.ServeHTTP(rw, r)
}

// contentSecurityPolicy allows only the page's own resources, and connections to other members to probe them.
func (w *Web) contentSecurityPolicy() string {
	connect := "'self'"
	for _, m := range w.members() {
		connect += " " + m.URL
	}
	return "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'; connect-src " + connect
}

// asError converts err to an API error.
func asError(err error) *console.Error {
	if e, ok := errors.AsType[*console.Error](err); ok {
		return e
	}
	return console.Errorf(console.CodeFailed, "%v", err)
}
