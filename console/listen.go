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

// Listen opens the API's Unix socket. Only its owner may connect, because access gives full control of the guests.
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
		// The socket was left behind by a daemon that died.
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

// Server serves requests on the listeners of this package.
type Server struct {
	api  backend // a daemon's API server; nil: http serves a plain handler
	http *http.Server
	wg   sync.WaitGroup
}

// Serve starts serving on l and takes ownership of it. h can get a request's connection from Origin.
//
// If h is a *daemon.Daemon, Serve serves that daemon's API. The binary must then link package api, as package member
// does.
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

// ServeAlso serves on an additional listener and takes ownership of it.
func (s *Server) ServeAlso(l net.Listener) {
	if s.api != nil {
		s.api.ServeAlso(l)
		return
	}
	s.wg.Go(func() { _ = s.http.Serve(l) })
}

// Close stops the server and drops the connections of pending requests.
func (s *Server) Close() error {
	if s.api != nil {
		return s.api.Close()
	}
	err := s.http.Close()
	s.wg.Wait()
	return err
}

type originKey struct{}

// WithOrigin stores a connection in the context of its requests.
func WithOrigin(ctx context.Context, c net.Conn) context.Context {
	return context.WithValue(ctx, originKey{}, c)
}

// Origin returns the connection on which a request arrived: a *net.UnixConn or a Visitor.
func Origin(ctx context.Context) net.Conn {
	c, _ := ctx.Value(originKey{}).(net.Conn)
	return c
}
