package console

import (
	"net"
	"net/http"

	"go.uber.org/zap"
)

// backend is a daemon's API server. Package api implements it, so that clients don't link the daemon.
type backend interface {
	ServeAlso(l net.Listener)
	Close() error
}

// serveDaemon starts the API server if the handler is a daemon, and returns nil otherwise.
var serveDaemon = func(net.Listener, http.Handler, *zap.Logger) backend { return nil }

// RegisterDaemon makes Serve call serve for handlers of type D. Package api calls it during initialization;
// applications don't need to.
func RegisterDaemon[D http.Handler, B backend](serve func(net.Listener, D, *zap.Logger) B) {
	serveDaemon = func(l net.Listener, h http.Handler, log *zap.Logger) backend {
		if d, ok := h.(D); ok {
			return serve(l, d, log)
		}
		return nil
	}
}
