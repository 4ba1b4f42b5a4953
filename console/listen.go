package console

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"sync"
	"syscall"
	"time"

	"go.uber.org/zap"
)

const (
	maxHeaderBytes = 16 << 10
	headerTimeout  = 5 * time.Second
	readTimeout    = 30 * time.Second
)

// Listen opens the API's socket. Only its owner may use it: whoever can, can do anything to the guests.
func Listen(path string) (net.Listener, error) {
	if len(path) > 107 {
		return nil, fmt.Errorf("the path of the API's socket is too long for Linux (%s): choose a shorter run_dir", path)
	}
	l, err := net.Listen("unix", path)
	if errors.Is(err, syscall.EADDRINUSE) {
		if c, derr := net.Dial("unix", path); derr == nil {
			c.Close()
			return nil, fmt.Errorf("another daemon runs with this run_dir: it is listening on %s", path)
		}
		// Left behind by one that died.
		if rerr := os.Remove(path); rerr != nil && !errors.Is(rerr, fs.ErrNotExist) {
			return nil, fmt.Errorf("remove the stale socket: %w", rerr)
		}
		l, err = net.Listen("unix", path)
	}
	if err != nil {
		return nil, fmt.Errorf("open the API's socket: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return nil, errors.Join(fmt.Errorf("protect the API's socket: %w", err), l.Close())
	}
	return l, nil
}

// Server answers requests that come to the listeners of this package.
type Server struct {
	api  backend // a daemon's API server; nil: http serves a plain handler
	http *http.Server
	wg   sync.WaitGroup
}

// Serve begins to answer on l, which it closes in the end. Origin tells h where a request comes from.
//
// If h is a *daemon.Daemon, Serve serves that daemon's API. The program must then link package api, as package member does.
func Serve(l net.Listener, h http.Handler, log *zap.Logger) *Server {
	if api := serveDaemon(l, h, log); api != nil {
		return &Server{api: api}
	}
	s := &Server{http: &http.Server{
		Handler: h, ReadHeaderTimeout: headerTimeout, ReadTimeout: readTimeout, MaxHeaderBytes: maxHeaderBytes, ErrorLog: zap.NewStdLog(log), ConnContext: WithOrigin,
	}}
	s.ServeAlso(l)
	return s
}

// ServeAlso answers on one more listener, and closes it in the end.
func (s *Server) ServeAlso(l net.Listener) {
	if s.api != nil {
		s.api.ServeAlso(l)
		return
	}
	s.wg.Go(func() { _ = s.http.Serve(l) })
}

// Close ends it. Whoever waits for an answer is cut off.
func (s *Server) Close() error {
	if s.api != nil {
		return s.api.Close()
	}
	err := s.http.Close()
	s.wg.Wait()
	return err
}

type originKey struct{}

// WithOrigin notes by which connection requests come.
func WithOrigin(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, originKey{}, c)
}

// Origin is the connection by which a request has come: a *net.UnixConn, or a Visitor.
func Origin(ctx context.Context) net.Conn {
	c, _ := ctx.Value(originKey{}).(net.Conn)
	return c
}
