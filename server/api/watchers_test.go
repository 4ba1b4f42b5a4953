package api

import (
	"net/http"
	"testing"

	"github.com/pollux-ha/pollux/cluster/auth"
)

// A page that stays open ends with its user's permissions. An operation that has begun does not.
func TestOpenPagesEndWithTheirUser(t *testing.T) {
	b := openBooth(t)
	opened, finish, ended := make(chan struct{}), make(chan struct{}), make(chan string, 3)
	go b.server.guard.endWatchers(b.server.ended)
	b.server.Mount(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		opened <- struct{}{}
		broken := "broken off"
		select {
		case <-r.Context().Done():
		case <-finish:
			broken = "carried out"
		}
		c, _ := CallerOf(r)
		ended <- r.Method + " of " + c.Name + " " + broken
	}))
	jane, joe := b.user("jane", auth.Operator), b.user("joe", auth.Operator)
	for _, q := range []struct{ token, method string }{{jane, http.MethodPost}, {joe, http.MethodGet}, {jane, http.MethodGet}} {
		go func() {
			r, err := http.NewRequestWithContext(t.Context(), q.method, "https://"+b.address()+"/live?page=/", nil)
			if err != nil {
				return
			}
			r.Header.Set("Authorization", "Bearer "+q.token)
			if resp, err := b.client().Do(r); err == nil {
				resp.Body.Close()
			}
		}()
		<-opened
	}
	b.mu.Lock()
	u := b.table.Users["jane"]
	b.table.Apply(auth.Change{Remove: &u})
	b.mu.Unlock()
	close(b.fewer)
	if what := <-ended; what != "GET of jane broken off" {
		t.Errorf("the first that has ended: %s", what)
	}
	close(finish)
	for range 2 {
		if what := <-ended; what != "POST of jane carried out" && what != "GET of joe carried out" {
			t.Error(what)
		}
	}
}
