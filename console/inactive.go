package console

import (
	"encoding/json"
	"net"
	"net/http"

	"go.uber.org/zap"
)

// Apart serves the API socket on a machine that can't take part in its cluster. The status gives the reason and the
// remedy. Except for /livez, all other requests are refused with the same text.
type Apart struct{ http *Server }

// ServeApart starts serving on l and takes ownership of it. s.Apart must hold the reason.
func ServeApart(l net.Listener, s ClusterStatus, log *zap.Logger) *Apart {
	s.Members, s.Guests, s.Alarms = []Member{}, []Guest{}, []string{s.Apart}
	reply := func(w http.ResponseWriter, status int, v any) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(v)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /api/v1/status", func(w http.ResponseWriter, _ *http.Request) { reply(w, http.StatusOK, s) })
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { reply(w, http.StatusOK, map[string]bool{"live": true}) })
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, CodeRefused.HTTPStatus(), &Error{Code: CodeRefused, Message: s.Apart})
	})
	return &Apart{Serve(l, mux, log)}
}

// Close stops the server and closes its listener.
func (a *Apart) Close() error { return a.http.Close() }
