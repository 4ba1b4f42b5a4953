// Package web is the console for people with a browser: pages that every member serves, made on the server and kept up to date while they are
// open. It asks the API for everything that it shows and orders, as the user who looks, so that it can do nothing that he may not do.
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

// Web serves the pages. It expects requests of users who have logged in, which api.Server.Mount takes care of.
type Web struct {
	api     API
	members func() []Member
	mux     *http.ServeMux
	looks   *looks
	screens *screens
	every   time.Duration // between two looks of an open page
	lasting time.Duration // of one connection for an open page
	started string        // tells the pages of this process from those of another one
}

// Member is one that serves the same pages.
type Member struct {
	Name string `json:"name"`
	URL  string `json:"url"` // like https://10.77.1.1:7702
}

const lookEvery = time.Second

// New makes the pages. members are those that a page may go on with when the one that serves it dies; nil: none are known.
func New(api API, members func() []Member) *Web {
	if members == nil {
		members = func() []Member { return nil }
	}
	w := &Web{api: api, members: members, mux: http.NewServeMux(), looks: newLooks(), screens: newScreens(), every: lookEvery, lasting: lasting, started: fmt.Sprint(time.Now().UnixNano())}
	pageTemplates() // so that nobody waits for them
	files, err := fs.Sub(assets, "assets")
	if err != nil {
		panic(err) // they are a part of the program
	}
	static := http.StripPrefix("/assets/", http.FileServerFS(files))
	w.mux.HandleFunc("GET /assets/", func(rw http.ResponseWriter, r *http.Request) {
		rw.Header().Set("Cache-Control", "no-cache") // another program may answer next time
		rw.Header().Set("ETag", `"`+w.started+`"`)
		static.ServeHTTP(rw, r)
	})
	for _, p := range pages() {
		w.mux.HandleFunc("GET "+p.path, func(rw http.ResponseWriter, r *http.Request) { w.show(rw, r, p, nil) })
	}
	for _, f := range forms() {
		w.mux.HandleFunc("POST "+f.path, func(rw http.ResponseWriter, r *http.Request) { w.take(rw, r, f) })
	}
	w.mux.HandleFunc("GET /manual/{folder}/{picture}", manualPicture)
	w.mux.HandleFunc("POST /images/keep-alive", keepAlive)
	w.mux.HandleFunc("GET /live", w.live)
	w.mux.HandleFunc("GET /live/console/{name}", w.screen)
	w.mux.HandleFunc("POST /guests/{name}/console/keys", w.keys)
	w.mux.HandleFunc("GET /live/screen/{name}", w.pictures)
	w.mux.HandleFunc("POST /guests/{name}/screen/input", w.input)
	w.mux.HandleFunc("GET /events/{file}", w.export)
	w.mux.HandleFunc("POST /seals/archive", w.archive)
	w.mux.HandleFunc("POST /guests/{name}/files/{point}", w.downloadFiles)
	w.mux.HandleFunc("POST /support", w.supportBundle)
	w.mux.HandleFunc("GET /reports/report.csv", w.download)
	w.mux.HandleFunc("/", func(rw http.ResponseWriter, r *http.Request) {
		w.fail(rw, r, &console.Error{Code: codeNoPage, Message: "Page not found."})
	})
	return w
}

// codeNoPage is not one of the API's.
const codeNoPage console.Code = "no_such_page"

func (w *Web) ServeHTTP(rw http.ResponseWriter, r *http.Request) {
	h := rw.Header()
	h.Set("Content-Security-Policy", w.policy())
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
	w.mux.ServeHTTP(rw, r)
}

// policy lets a page use nothing but what comes with it, and ask other members whether they are there.
func (w *Web) policy() string {
	connect := "'self'"
	for _, m := range w.members() {
		connect += " " + m.URL
	}
	return "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'; connect-src " + connect
}

// asError is what the API has said, or the like of it.
func asError(err error) *console.Error {
	if e, ok := errors.AsType[*console.Error](err); ok {
		return e
	}
	return console.Errorf(console.CodeFailed, "%v", err)
}
