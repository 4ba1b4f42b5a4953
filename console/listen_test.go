package console

import (
	"net"
	"net/http"
	"path/filepath"
	"testing"

	"go.uber.org/zap"
)

// A client can't hold a connection by sending a request forever.
func TestRequestsAreBounded(t *testing.T) {
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	s := Serve(l, http.NotFoundHandler(), zap.NewNop())
	if h := s.http; h.ReadHeaderTimeout <= 0 || h.ReadTimeout <= 0 || h.MaxHeaderBytes != maxHeaderBytes {
		t.Errorf("a request may take %v, its header %v and %d bytes", h.ReadTimeout, h.ReadHeaderTimeout, h.MaxHeaderBytes)
	}
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}
