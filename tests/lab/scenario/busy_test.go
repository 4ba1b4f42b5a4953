package scenario

import (
	"context"
	"fmt"
	"strings"
	"testing"
)

// busyWork keeps a Debian guest busy: packages, archives, a compiler, and what they leave in its page cache. Each round
// does something different to different files. The commands' output goes to busyLog, so that progress within a round is
// visible.
const busyWork = `set -e
cd /srv
exec >` + busyLog + ` 2>&1
for round in $(seq 100000); do
	echo "round $round"
	tar -cvf etc-$round.tar /etc /usr/share/zoneinfo
	gzip -1 etc-$round.tar
	apt-get install -y -q /srv/packages/*.deb
	for n in 1 2 3 4; do
		printf '#include <stdio.h>\nint main(void) { printf("%%d\\n", %d * %d); return 0; }\n' $round $n >p$n.c
		tcc -o p$n p$n.c
		[ "$(./p$n)" = $((round * n)) ]
		echo "program $n"
	done
	apt-get purge -y -q bc tree zip unzip
	rm -f etc-$((round - 2)).tar.gz
	sync
	echo $round >/srv/rounds
done`

// busyLog is in the guest's memory: writing it is not a part of the work on its disk.
const busyLog = "/run/busy.log"

// A heavily loaded guest is mirrored without divergence, including across a failover: once it is halted, memory and
// disk are the same on both hosts.
func TestBusyGuestIsMirrored(t *testing.T) {
	for _, cpus := range []int{1, 2} {
		t.Run(fmt.Sprintf("%d-cpu", cpus), func(t *testing.T) {
			s := newStage(t, options{cpus: cpus})
			s.spent = true
			s.eventually("the guest knows its work", func(ctx context.Context) error {
				_, err := s.run(ctx, strings.NewReader(busyWork), s.sshCommand("cat >/srv/busy")...)
				return err
			})
			s.inBackground("busy", "sh /srv/busy")
			s.rounds(2)
			dead, _ := s.pullPlug()
			s.rounds(1)
			s.must(dead.Name+" is on again", dead.PowerOn(s.Context()))
			s.protected()
			s.rounds(1)

			// The kernel stops every CPU where it is, with interrupts off; nothing is written back or unmounted first.
			_, err := s.ssh(s.Context(), "systemd-run --quiet --on-active=1 halt --force --force")
			s.must("the guest is told to halt", err)
			s.agree()
		})
	}
}

// rounds waits until the guest has done n further rounds of its work. Each may take as long as the guest gets on with it.
func (s *stage) rounds(n int) {
	s.Helper()
	for range n {
		s.round()
	}
}

func (s *stage) round() {
	s.Helper()
	first := -1
	s.advancing("a round of work", func(ctx context.Context) (string, error) {
		out, err := s.ssh(ctx, "systemctl is-active --quiet busy.service && cat /srv/rounds 2>/dev/null || echo 0; stat -c %s "+busyLog)
		if err != nil {
			return "", err
		}
		var done, logged int
		if _, err := fmt.Sscan(out, &done, &logged); err != nil {
			return "", fmt.Errorf("%w in %q", err, out)
		}
		if first < 0 {
			first = done
		}
		if done <= first {
			return fmt.Sprint(logged), fmt.Errorf("still after round %d; its commands have printed %d bytes", done, logged)
		}
		return "", nil
	})
}
