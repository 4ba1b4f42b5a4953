package s3

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/pollux-ha/pollux/cluster/backup/backupstore/backupstoretest"
	"github.com/pollux-ha/pollux/storage/s3dir"
)

// cutProxy forwards requests. It drops the response to request number first, and then all requests up to last.
func cutProxy(s Server, first, last int64, requests *atomic.Int64) *httptest.Server {
	to := backupstoretest.Must(url.Parse(s.Endpoint))
	forward := &httputil.ReverseProxy{Transport: s.transport, Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(to); r.Out.Host = r.In.Host }}
	return httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch n := requests.Add(1); {
		case n < first || n > last:
			forward.ServeHTTP(w, r)
			return
		case n == first:
			forward.ServeHTTP(httptest.NewRecorder(), r)
		}
		panic(http.ErrAbortHandler)
	}))
}

// Each request of three backups and their pruning takes effect, but its response is lost. Either the connection
// returns, and nothing fails, or it does not.
func TestTheConnectionIsLostAtEveryRequest(t *testing.T) {
	s := Start(t)
	run := func(first, last int64) (int64, error) {
		var requests atomic.Int64
		proxy, store, prefix := cutProxy(s, first, last, &requests), s.Store, fmt.Sprint(first, "-", last)
		store.Endpoint, store.CAFile = proxy.URL, ""
		var notes []string
		dir, err := s3dir.Open(t.Context(), store, prefix)
		if err == nil {
			err = backupstoretest.BackUpAndPrune(dir, func(n string) { notes = append(notes, n) })
		}
		if proxy.Close(); err == nil && len(notes) != 3 || err != nil && first == last {
			return 0, fmt.Errorf("backups %v after one lost response, number %d: %w", notes, first, err)
		}
		if err := backupstoretest.CheckInterrupted(backupstoretest.Must(s3dir.Open(t.Context(), s.Store, prefix)), notes); err != nil {
			return 0, fmt.Errorf("requests %d to %d were lost: %w", first, last, err)
		}
		return requests.Load(), nil
	}
	all, err := run(0, 0)
	if t.Logf("%d requests", all); err != nil || all < 50 {
		t.Fatal(err)
	}
	var runs errgroup.Group
	runs.SetLimit(16) // most of them wait between retries
	for first := int64(1); first <= all; first++ {
		for _, last := range []int64{first, 1 << 30} {
			runs.Go(func() error { _, err := run(first, last); return err })
		}
	}
	if err := runs.Wait(); err != nil {
		t.Error(err)
	}
}
