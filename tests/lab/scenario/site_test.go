package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/cluster/site"
	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab"
)

// A copy of the guest reaches a second cluster. While the next one is in transit, the first site loses power. The
// second site loses power in the middle of its failover, and takes the guest over when it is back. The guest has all
// that was acknowledged before the reported time.
func (s *stage) secondSite() {
	s.spent = true
	south, api, err := s.lab.SecondSite(s.Context(), lab.HostOptions{Name: "c"})
	s.must("the second site is up", err)
	defer func() {
		if s.Failed() {
			s.Logf("== daemon of %s\n%s", south.Name, s.cluster.DaemonLog(south.Name))
		}
	}()
	token := s.outside("north.token")
	s.onHost(south, "mkdir /data/sites && pollux site accept north --directory /data/sites --quota 4G --token-file /data/north.token && sync")
	s.must("the token is brought over", errors.Join(south.Get(s.Context(), "/data/north.token", token), os.Chmod(token, 0o600)))
	for _, h := range s.lab.Hosts() {
		s.onHost(h, "mkdir /data/plan")
	}
	primary, replica := s.hosts()
	s.pollux("backup", "plan", "set", guestName, "--to", "/data/plan", "--when", "every 366d", "--zone", "UTC")
	s.pollux("site", "send", "south", "--address", api, "--token-file", token)

	kept := s.busy()
	m := kept.copyUnder(replica, "backup", "plan", "run", guestName)
	kept.end()
	whole := s.copyIs("a whole copy has arrived", func(c site.Copy) bool { return !c.Time.IsZero() && !c.Sending })

	s.pollux("site", "send", "south", "--address", api, "--rate", "16K") // the next one is minutes on its way
	lost := s.busy()
	lost.copyUnder(replica, "backup", "plan", "run", guestName)
	c := s.copyIs("the next one is on its way", func(c site.Copy) bool { return c.Sending && c.Bytes > 0 && c.Bytes < c.OfBytes })
	s.must(fmt.Sprintf("both plugs of the first site are pulled, with %d of %d bytes sent", c.Bytes, c.OfBytes), errors.Join(replica.PowerCut(), primary.PowerCut()))
	s.cluster.WitnessOff()

	const failoverCommand = "pollux site takeover north --bridge lan=lan"
	dryRun := decode[console.SiteTakeover](s, s.onHost(south, failoverCommand+" --dry-run -o json"))
	if len(dryRun.Guests) != 1 || dryRun.Guests[0].Error != "" {
		s.Fatalf("it would take over %+v", dryRun)
	}
	named := dryRun.Guests[0].Time
	if !named.Equal(whole.Time) {
		s.Fatalf("writes are lost since %v, and the first site has reported that its whole copy is of %v", named, whole.Time)
	}
	s.onHost(south, failoverCommand+" --yes --no-wait")
	s.cutInFailover(south)
	s.back(south)
	s.nothingLeft(south)
	s.eventually("the same operation again takes the guest over", func(ctx context.Context) error {
		out, err := south.Exec(ctx, strings.Fields(failoverCommand+" --yes")...)
		s.Logf("%s%v", out, err)
		return err
	})
	m.check(named)
	select {
	case <-lost.over: // the server no longer knows its connections, and resets them
	case <-time.After(waitTimeout):
		s.Fatal("pgbench does not notice that its connections are gone")
	}
	rows, err := s.query(s.Context(), fmt.Sprint("SELECT count(*) FROM ledger WHERE client >= ", lost.run*100))
	if err != nil || len(rows) != 1 || rows[0] != "0" {
		s.Errorf("of half a copy the ledger has %q rows: %v", rows, err)
	}
	s.step("%d further transactions, all later than the time that was named, are lost", lost.total())
	s.busy().unharmed()
}

// copyIs waits until the first site reports the wanted status for the guest's copy at the second site.
func (s *stage) copyIs(what string, wanted func(site.Copy) bool) (c site.Copy) {
	s.Helper()
	s.advancing(what, func(ctx context.Context) (string, error) {
		all, err := s.cluster.Sites(ctx)
		if err != nil || len(all) != 1 || len(all[0].Copies) != 1 {
			return "", fmt.Errorf("the sites are %+v: %w", all, err)
		}
		if c = all[0].Copies[0]; !wanted(c) {
			return fmt.Sprint(c.Bytes), fmt.Errorf("the copy is %+v", c)
		}
		return "", nil
	})
	return c
}

// cutInFailover pulls the plug of the second site's host when it has written some of the guest's disk.
func (s *stage) cutInFailover(south *lab.Host) {
	s.Helper()
	var mib int
	s.eventually("the failover has written some of the disk", func(ctx context.Context) error {
		out, err := south.Exec(ctx, "sh", "-c", "cd "+lab.StateDir+"; [ ! -e guests/"+guestName+"/disk0.raw ] || exit 99; du -sm restores")
		if exitCode(err) == 99 {
			s.Fatal("the middle was missed: the guest has its disk")
		}
		if _, e := fmt.Sscan(out, &mib); err != nil || e != nil || mib < 32 {
			return fmt.Errorf("it has written %q: %w", out, err)
		}
		return nil
	})
	s.must(fmt.Sprintf("the plug of %s is pulled, with %d MiB written", south.Name, mib), south.PowerCut())
}
