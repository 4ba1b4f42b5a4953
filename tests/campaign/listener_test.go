package campaign

import (
	"bytes"
	"context"
	"os"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/tools/testbed"
)

// Two hosts of a lab, and an address that moves from one to the other, and then is on both: the kernel answers for it as
// a guest would.
func TestListenerDetectsWhichHostAnswers(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: namespaces")
	}
	if !testbed.InSession() {
		var out bytes.Buffer
		code, err := testbed.IsolateArgs(t.Context(), []string{"-test.run=^" + t.Name() + "$", "-test.v", "-test.timeout=2m"}, &out)
		t.Logf("\n%s", &out)
		if err != nil || code != 0 {
			t.Errorf("the session ended with %d: %v", code, err)
		}
		return
	}
	l, err := testbed.New(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	hosts, ports := make(map[string]*testbed.Machine), make(map[int]string)
	for i, name := range []string{"a", "b"} {
		m, err := l.AddMachine(name, byte(i+1), testbed.LAN)
		if err != nil {
			t.Fatal(err)
		}
		port, err := m.Port(testbed.LAN)
		if err != nil {
			t.Fatal(err)
		}
		hosts[name], ports[port] = m, name
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	guest := testbed.LAN.Address(10)
	move := func(host, what string) {
		t.Helper()
		if _, err := hosts[host].Exec(ctx, "", "ip", "address", what, guest.String()+"/32", "dev", "br0"); err != nil {
			t.Fatal(err)
		}
	}
	voiceListener, err := listen(ctx, guest, ports, 5*time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	expect := func(host string, changes int) {
		t.Helper()
		if err := voiceListener.await(ctx, host); err != nil {
			t.Fatal(err)
		}
		if v, err := voiceListener.observed(); err != nil || v.changes != changes || v.host != host {
			t.Errorf("%+v, %v, want %d changes, and %s", v, err, changes, host)
		}
	}
	move("a", "add")
	expect("a", 0)
	move("a", "del")
	move("b", "add")
	expect("b", 1)
	// A host that is cut off still answers, and the listener sees that.
	if err := hosts["b"].Cut(testbed.Silent); err != nil {
		t.Fatal(err)
	}
	expect("b", 1)
	move("a", "add")
	for range 5 {
		for _, host := range []string{"a", "b"} {
			if err := voiceListener.await(ctx, host); err != nil {
				t.Fatal(err)
			}
		}
	}
	if v, _ := voiceListener.observed(); v.changes < 5 {
		t.Errorf("two voices at once: %d changes", v.changes)
	}
	cancel()
	voiceListener.work.Wait()
}
