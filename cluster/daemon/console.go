package daemon

import (
	"net/http"
)

// ServeHTTP lets a Daemon be passed to console.Serve, which hands it to package api. That package imports this one, so
// it can't be linked from here: requests reach this method only in a program that lacks it, or that does not use
// console.Serve.
func (*Daemon) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, `to serve a daemon's API, pass it to console.Serve and import _ "github.com/pollux-ha/pollux/member"`, http.StatusNotImplemented)
}
