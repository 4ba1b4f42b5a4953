package scenario

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/tests/lab"
)

// backupDir is where each host keeps the backups that are made by hand.
const backupDir = "/data/backup"

// diskCopy is a point-in-time copy of the guest's disks, made under load.
type diskCopy struct {
	load *load
	host *lab.Host // that has made it
	// began and done are when the command began and ended. clock is the host's clock during that time.
	began, done time.Time
	clock       timetable
}

// copyUnder runs a command that makes a host copy the guest's disks. The load continues afterwards, so that there is
// something to lose.
func (l *load) copyUnder(h *lab.Host, args ...string) *diskCopy {
	s := l.s
	s.Helper()
	before := s.status()
	m := &diskCopy{load: l, host: h, began: time.Now()}
	clock := s.watchClock(h)
	s.pollux(args...)
	m.done, m.clock = time.Now(), clock()
	s.stillProtected(before)
	l.more(2 * clients)
	return m
}

// check verifies a guest that has started from the copy. It must have all that was acknowledged before the command, and
// before the time from which Pollux reported writes as lost, if it reported one.
func (m *diskCopy) check(named time.Time) {
	s := m.load.s
	s.Helper()
	from := m.began
	if t := m.clock.before(named); t.After(from) {
		from = t
	}
	s.Logf("the copy took %v, and has to have what was acknowledged in the first %v of that", m.done.Sub(m.began), from.Sub(m.began))
	s.databaseUp()
	m.load.checkAsOf(s.Context(), from, m.done)
}

// copying reports whether a restore, a clone or a snapshot has written some of its data.
func copying(g *console.Guest) bool {
	return slices.ContainsFunc(g.DiskJobs, func(j console.DiskJob) bool { return !j.Done && !j.Final && j.Percent() >= 5 })
}

// nothingLeft waits until a host that is back has removed what it was writing. Complete undo points stay for a day.
func (s *stage) nothingLeft(h *lab.Host) {
	s.Helper()
	s.eventually(h.Name+" has nothing left of it", func(ctx context.Context) error {
		_, err := h.Exec(ctx, "sh", "-c", "cd "+lab.StateDir+" && ! find restores snapshots -type f ! -path '*/undo-*' 2>/dev/null | grep . >&2")
		return err
	})
}

func backupArgs(h *lab.Host) []string {
	return []string{"guest", "backup", guestName, "--to", backupDir, "--host", h.Name}
}

// The replica's host makes a whole backup. In the middle of the next one it has to take over, and makes that one again while it runs the guest.
func (s *stage) backUp() {
	primary, replica := s.hosts()
	s.onHost(replica, "rm -rf "+backupDir+" && mkdir "+backupDir)
	l := s.busy()
	l.copyUnder(replica, backupArgs(replica)...)
	whole := s.onHost(replica, "ls "+backupDir)
	code := s.cutIn(primary, func(g *console.Guest) bool {
		if g.Backups == nil || g.Backups.Running == nil {
			return false
		}
		r := g.Backups.Running
		return r.Bytes > r.Of/20 && r.Bytes < r.Of
	}, backupArgs(replica)...)
	s.runsOn(replica)
	// It may have come to its end before the replica has noticed the loss.
	if left := s.onHost(replica, "ls "+backupDir); (left == whole) == (code == 0) || strings.Contains(left, "partial") {
		s.Errorf("the exit code is %d; the directory had %q, and has %q", code, whole, left)
	}
	s.backup = l.copyUnder(replica, backupArgs(replica)...)
	l.unharmed()
	var first, second int
	sizes := s.onHost(replica, fmt.Sprintf("cd %s/%s-disk0.packs; cat 1-* | wc -c; cat 2-* | wc -c", backupDir, guestName))
	if _, err := fmt.Sscan(sizes, &first, &second); err != nil || second > first/4 {
		s.Errorf("the second backup is no increment: they have %s bytes", strings.Fields(sizes))
	}
}

// The host with the guest's newest disks dies while it writes those of a backup. The guest was suspended, and goes on there with all that it had, its
// connections too. The next restore is not disturbed.
func (s *stage) restore() {
	if s.backup == nil { // it runs alone
		primary, _ := s.hosts()
		s.onHost(primary, "mkdir -p "+backupDir)
		l := s.busy()
		s.backup = l.copyUnder(primary, backupArgs(primary)...)
		l.end()
	}
	m := s.backup
	if primary, _ := s.hosts(); primary != m.host {
		s.switchOver()
	}
	args := []string{"guest", "restore", guestName, "--from", backupDir, "--host", m.host.Name}
	l := s.busy()
	s.pollux("guest", "suspend", guestName, "--wait", "10m")
	s.eventually("both hosts have saved it", func(context.Context) error {
		if g := s.status(); len(g.Processes) > 0 || g.State != "suspended" {
			return fmt.Errorf("it is %s (%s)", g.State, g.Detail)
		}
		return nil
	})
	if s.cutIn(m.host, copying, append(args, "--yes", "--start")...) == 0 {
		s.Fatal("it counts as done")
	}
	s.back(m.host)
	s.nothingLeft(m.host)
	s.eventually("its daemon answers", func(ctx context.Context) error {
		_, err := s.cluster.OnWitness(ctx, "guest", "resume", guestName, "--host", m.host.Name, "--dry-run")
		return err
	})
	s.pollux("guest", "resume", guestName, "--host", m.host.Name, "--wait", "10m")
	if primary, _ := s.hosts(); primary != m.host {
		s.Errorf("%s has resumed the guest", primary.Name)
	}
	l.unharmed()
	s.goBack(m, args...)
}

var lostSince = regexp.MustCompile(`everything that ` + guestName + ` has written since (.*) UTC is lost`)

// goBack returns the guest's disks to a copy, by a restore or a revert, which must first report what it discards.
func (s *stage) goBack(m *diskCopy, args ...string) {
	s.Helper()
	s.pollux("guest", "stop", guestName, "--force", "--yes", "--wait", "10m")
	lostMatch := lostSince.FindStringSubmatch(s.pollux(append(args, "--dry-run")...))
	if lostMatch == nil {
		s.Fatal("it does not say what is lost")
	}
	named, err := time.Parse(time.DateTime, lostMatch[1])
	if err != nil {
		s.Fatal(err)
	}
	for _, h := range s.lab.Hosts() {
		if h != m.host && h.On() {
			s.must(h.Name+" is off: a guest starts several times as fast in the lab while it is not mirrored", h.PowerOff(s.Context()))
		}
	}
	s.pollux(append(args, "--yes", "--start")...)
	m.check(named)
}

// cutInCopy makes the replica's host fail while it copies the guest's disks for an operation, and come back.
func (s *stage) cutInCopy(args ...string) (replica *lab.Host) {
	s.Helper()
	_, replica = s.hosts()
	l := s.busy()
	if s.cutIn(replica, copying, args...) == 0 {
		s.Fatal("it counts as done")
	}
	l.unharmed()
	s.back(replica)
	s.nothingLeft(replica)
	s.protected()
	return replica
}

// The host that makes a snapshot dies. Then it makes one, with the memory, and the guest goes back to that.
func (s *stage) snapshot() {
	name := "before-" + strconv.Itoa(s.runs)
	args := []string{"guest", "snapshot", "create", guestName, name, "--keep", "7d", "--memory"}
	replica := s.cutInCopy(args...)
	if all := s.status().Snapshots; len(all) > 0 {
		s.Errorf("half a snapshot is listed: %+v", all)
	}
	l := s.busy()
	m := l.copyUnder(replica, args...)
	l.end()
	s.goBack(m, "guest", "snapshot", "revert", guestName, name)
	s.pollux("guest", "snapshot", "delete", guestName, name, "--yes")
}

// The host that makes a clone fails. Then it makes one, which serves the database as of the copy beside the original,
// under its own address.
func (s *stage) clone() {
	const clone = "copy"
	_, replica := s.hosts()
	args := []string{"guest", "clone", guestName, clone, "--hosts", replica.Name, "--connected"}
	s.cutInCopy(args...)
	if g, err := s.cluster.Status(s.Context(), clone); err == nil {
		s.Fatalf("half a clone is a guest: %+v", g)
	}
	l := s.busy()
	m := l.copyUnder(replica, args...)
	l.unharmed()
	defer s.pollux("guest", "delete", clone, "--yes")
	s.pollux("guest", "start", clone, "--wait", "10m")
	defer s.pollux("guest", "stop", clone, "--force", "--yes", "--wait", "10m")
	ctx, cancel := context.WithTimeout(s.Context(), copyTimeout)
	defer cancel()
	ip, err := s.cluster.Address(ctx, clone)
	s.must("the clone has its address", err)
	original := s.address
	defer func() { s.address = original }()
	if s.address = ip.String(); s.address == original {
		s.Fatal("the clone has the original's address")
	}
	m.check(time.Time{})
}
