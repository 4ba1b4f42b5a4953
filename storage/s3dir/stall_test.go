package s3dir

import (
	"net/http"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

type frozenServer struct{}

func (frozenServer) RoundTrip(*http.Request) (*http.Response, error) {
	time.Sleep(stallTimeout)
	return nil, os.ErrDeadlineExceeded
}

func TestRetriesDoNotProlongAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, began := &stallWatch{RoundTripper: frozenServer{}}, time.Now()
		for range attempts {
			if response, err := w.RoundTrip(nil); err == nil {
				t.Fatal(response.Body.Close())
			}
		}
		if took := time.Since(began); took != giveUpAfter {
			t.Errorf("the attempts took %v", took)
		}
	})
}
