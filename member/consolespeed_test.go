package member

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/cluster/alarms/alert"
	"github.com/pollux-ha/pollux/cluster/auth"
	"github.com/pollux-ha/pollux/console"
)

// `make bench-console`: the first request for every page of a cluster with 1,000 guests, in elapsed time and in the CPU
// time of all three daemons, which a busy machine stretches less. The processes of the three guests that run are stand-ins.
func TestBenchConsole(t *testing.T) {
	const guests = 1000
	const cacheTime = time.Second // after which a page does not share the status of the previous one
	if os.Getenv("POLLUX_BENCH_CONSOLE") == "" {
		t.Skip("a measurement: make bench-console")
	}
	_, _, w := trio(t, func(m *machine) { m.cfg.APIAddress = freeAddress(t) })
	ctx := t.Context()
	ada, err := w.client.AddUser(ctx, console.AddUserRequest{Name: "ada", Role: auth.Administrator})
	succeeds(t, err)
	succeeds(t, second(w.client.AddUser(ctx, console.AddUserRequest{Name: "benjamin.mueller", Role: auth.Operator})))
	var mail alert.Receiver
	mail.Name, mail.Kind, mail.To, mail.Server = "night-shift", alert.Email, []string{"night@hospital.example"}, freeAddress(t)
	succeeds(t, second(w.client.AddReceiver(ctx, console.AddReceiverRequest{Receiver: mail})))
	running := []string{picturedGuest, "reports", "lab-gateway"}
	for _, name := range running {
		w.make(name, spec(), protectedBy("a", "b"))
	}
	var creators sync.WaitGroup
	for first := range 4 {
		creators.Go(func() {
			for n := len(running) + first; n < guests && !t.Failed(); n += 4 {
				if _, err := w.client.Create(ctx, console.CreateRequest{Name: fmt.Sprintf("ward-%04d", n), Spec: spec()}); err != nil {
					t.Error(err)
				}
			}
		})
	}
	creators.Wait()

	client := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	defer client.CloseIdleConnections()
	used := func() time.Duration {
		var u syscall.Rusage
		succeeds(t, syscall.Getrusage(syscall.RUSAGE_SELF, &u))
		return time.Duration(u.Utime.Nano() + u.Stime.Nano())
	}
	for _, p := range append(pictured(t), [2]string{"search-ward", "/search?q=ward"}) {
		path := strings.NewReplacer(north, "a", "/hosts/witness", "/hosts/w").Replace(p[1])
		q, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+w.cfg.APIAddress+path, nil)
		succeeds(t, err)
		q.Header.Set("Authorization", "Bearer "+ada.Token)
		time.Sleep(cacheTime)
		began, before := time.Now(), used()
		r, err := client.Do(q)
		succeeds(t, err)
		size, err := io.Copy(io.Discard, r.Body)
		succeeds(t, errors.Join(err, r.Body.Close()))
		elapsed, cpu := time.Since(began), used()-before
		t.Logf("%s: %d KiB, %d ms, %d ms of CPU", path, size>>10, elapsed.Milliseconds(), cpu.Milliseconds())
		if r.StatusCode != http.StatusOK && path != "/account/codes" || min(elapsed, cpu) >= time.Second { // codes need a password
			t.Errorf("%s has the status %d, or takes a second", path, r.StatusCode)
		}
	}
}
