package lab

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pollux-ha/pollux/console"
)

// counting is a guest with a service that counts on its disk, and prints each number once it is stored. A press of the
// power button before the service is up is lost, as on any booting guest. The service is slow to stop.
const counting = `set -- $(dd if=/dev/vda bs=512 count=1 2>/dev/null | tr -d '\000'); n=${1:-0}; how=${2:-new}
printf '%-511s' "$n cut-off" | dd of=/dev/vda bs=512 conv=notrunc,fsync 2>/dev/null
echo "found $n $how"
sleep 4
for e in /dev/input/event*; do (dd if=$e bs=24 count=1 of=/dev/null 2>/dev/null; echo >/tmp/pressed) & done
while [ ! -e /tmp/pressed ]; do
	n=$((n+1)); printf '%-511s' "$n cut-off" | dd of=/dev/vda bs=512 conv=notrunc,fsync 2>/dev/null && echo "saved $n"
	usleep 300000
done
echo "the service ends"; sleep 8
printf '%-511s' "$n in-order" | dd of=/dev/vda bs=512 conv=notrunc,fsync 2>/dev/null
echo "power off"; poweroff -f
`

// stopping mimics what systemd does to a service at shutdown: it reports "stopping" when asked, and sends SIGTERM. What
// remains of the service is then killed. "left" holds how many of those were guest processes.
const stopping = `mkdir -p /run/systemd/system
printf '#!/bin/sh\necho stopping\nexit 1\n' >/bin/systemctl; chmod 755 /bin/systemctl
find() { for p in /proc/[0-9]*; do [ "$(cat $p/cmdline 2>/dev/null | tr '\000' ' ' | grep -c "$1")" = 1 ] && echo ${p#/proc/}; done; }
d=$(find '^pollux host $'); kill -TERM $d
while [ -e /proc/$d ]; do usleep 200000; done
echo "left $(find 'dataplane[ ]--config' | wc -l)"
`

// A UPS shuts both hosts down, and power comes back. The guest's service stops cleanly, nothing that it has reported is
// lost, and it restarts by itself. Then it is stopped while it boots.
func TestSiteShutsDown(t *testing.T) {
	Need(t)
	ctx := stepTimeout(t)
	s := try(ctx, t, Options{Data: scripted(ctx, t, counting, nil, "button", "evdev")})
	hosts := []*Host{s.l.Host("a"), s.l.Host("b")}
	s.start(ctx, ofStock("--memory", "128M", "--cpus", "1", "--disk", "size=1M", "--stop-timeout", "5m")...)
	guestOutput := func() string { // on whichever host: the first one that shuts down may still give it to the other
		var all string
		for _, h := range hosts {
			text, _ := s.c.Console(ctx, h, "g") // there is none yet
			all += text
		}
		return all
	}
	waitForText := func(what string) {
		t.Helper()
		s.until(ctx, "the guest says "+what, time.Second, func() (bool, error) { return strings.Contains(guestOutput(), what), nil })
	}
	waitForText("saved 3")
	s.must("it is protected", s.c.WaitProtected(ctx, "g"))

	// Both hosts at once. The witness reports the state.
	type outcome struct {
		host, left string
		err        error
	}
	ended := make(chan outcome)
	for _, h := range hosts {
		go func() {
			out, err := h.Exec(ctx, "sh", "-c", stopping)
			ended <- outcome{h.Name, strings.TrimSpace(out), err}
		}()
	}
	reported := false
	for left := len(hosts); left > 0; {
		select {
		case e := <-ended:
			s.must(e.host+" has ended its guests", e.err)
			if e.left != "left 0" {
				t.Errorf("%s: %s processes of guests are killed", e.host, e.left)
			}
			left--
		case <-time.After(300 * time.Millisecond): // poll again
			st, err := s.c.ClusterStatus(ctx)
			reported = reported || err == nil && len(st.Guests) == 1 && strings.Contains(st.Guests[0].Detail, "is shutting down: the guest moves to its replica, or stops")
		}
	}
	if !reported {
		t.Error("the witness never reported that the hosts and the guest are shutting down")
	}
	before := guestOutput()
	if !strings.Contains(before, "power off") {
		t.Errorf("the guest was cut off:\n%s", end(before, 300))
	}
	last := lastNumber(t, before, "saved")
	for _, h := range hosts {
		s.must(h.Name+" is off", h.PowerOff(ctx))
	}

	for _, h := range hosts {
		s.must(h.Name+" is on again", h.PowerOn(ctx))
	}
	waitForText(fmt.Sprintf("found %d in-order", last))

	// It still boots, and does not see the first press.
	out, err := s.c.Pollux(ctx, hosts[0], "guest", "stop", "g", "--wait", "5m")
	s.must("it is stopped", err)
	t.Log(out)
	if now := guestOutput(); strings.Count(now, "power off") != 2 {
		t.Errorf("the guest was cut off while it booted:\n%s", end(now, 300))
	}
	g, err := s.c.Wait(ctx, "g", "is stopped", func(g *console.Guest) bool { return g.State == "stopped" })
	if err != nil || g.Forced != "" {
		t.Errorf("%+v, %v", g, err)
	}
}

// shutDownReplica shuts the replica's host down. It announces that while its network is up, so that the guest's clients don't wait for the
// silence timeout.
func (s *served) shutDownReplica(ctx context.Context) {
	g, err := s.c.Status(ctx, "g")
	s.must("it is known where it runs", err)
	other := s.l.Host(g.Replica)
	began := s.recorder.Now()
	out, err := other.Exec(ctx, "sh", "-c", stopping)
	s.must(other.Name+" has ended its guests: "+strings.TrimSpace(out), err)
	s.must(other.Name+" is off", other.PowerOff(ctx))
	s.answers(ctx)
	silence := s.recorder.LongestSilence(began, s.recorder.Now()).Duration()
	s.Logf("the clients had no answer for %.2f s", silence.Seconds())
	if silence >= s.l.timeout("silence") {
		s.Errorf("the clients had no answer for %v: the guest has waited for the replica's silence", silence)
	}
	if _, err := s.c.Wait(ctx, "g", "goes on alone", func(now *console.Guest) bool { return now.Primary == g.Primary && now.Replica == "" }); err != nil {
		s.Error(err)
	}
}

// lastNumber returns the highest number that the guest has printed.
func lastNumber(t *testing.T, guestOutput, what string) int {
	t.Helper()
	last := -1
	for _, m := range regexp.MustCompile(what+` (\d+)\n`).FindAllStringSubmatch(guestOutput, -1) {
		n, err := strconv.Atoi(m[1])
		if err != nil {
			t.Fatal(err)
		}
		last = max(last, n)
	}
	if last < 0 {
		t.Fatalf("the guest never printed %s:\n%s", what, end(guestOutput, 300))
	}
	return last
}
