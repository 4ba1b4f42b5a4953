package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pollux-ha/pollux/console"
	"github.com/pollux-ha/pollux/internal/textfmt"
	"github.com/pollux-ha/pollux/internal/throttle"
)

const (
	maxOutage = 31 * 24 * time.Hour
	// resyncRate is the assumed speed of a resync in bytes per second, about that of a 1 Gbit/s link, and resyncDelay
	// the time until it begins.
	resyncRate  = 100e6
	resyncDelay = time.Second
	// writeSample is how long the guests' disk writes are observed.
	writeSample = 2 * time.Second
)

// rollingForecast is the result of `pollux upgrade run --dry-run`.
type rollingForecast struct {
	Members []string        `json:"members"` // in order
	Guests  []guestForecast `json:"guests"`
	// Waits lists what the run would wait for now.
	Waits []string `json:"waits"`
}

type guestForecast struct {
	Name string `json:"name"`
	// Off lists the hosts during whose outage the guest has one copy.
	Off            []string `json:"off"`
	OneCopySeconds int64    `json:"one_copy_seconds"`
	ResyncSeconds  int64    `json:"resync_seconds"` // the part in which changes are copied
}

// resyncTime estimates how long it takes to copy what a guest writes during an outage. earlier is its status of
// writeSample ago.
func resyncTime(earlier, g *console.Guest, outage time.Duration) time.Duration {
	var written, size float64
	if from, to := primaryStatus(earlier), primaryStatus(g); from != nil && to != nil && from.Traffic != nil && to.Traffic != nil && from.ProcessID == to.ProcessID {
		written = float64(to.Traffic.DiskWritten-from.Traffic.DiskWritten) * outage.Seconds() / writeSample.Seconds()
	}
	for _, d := range g.Spec.Disks {
		size += float64(d.SizeBytes)
	}
	return resyncDelay + time.Duration(min(written, size)/resyncRate*float64(time.Second))
}

func (u *rollingUpgrade) forecast(ctx context.Context, earlier *console.ClusterStatus) error {
	throttle.Sleep(ctx, writeSample)
	s, err := u.p.status(ctx)
	if err != nil {
		return err
	}
	f := rollingForecast{Members: u.state.Members[u.state.Done:], Guests: []guestForecast{}, Waits: []string{}}
	off := map[string][]string{}
	for _, name := range f.Members {
		if why := rollingObstacle(s, name, true); why != "" && !slices.Contains(f.Waits, why) {
			f.Waits = append(f.Waits, why)
		}
		if m := findMember(s, name); m == nil || m.Role == "witness" {
			continue
		}
		m, err := u.p.client().Maintain(ctx, name, console.MaintenanceRequest{On: true, Note: rollingNote, DryRun: true})
		if err != nil {
			return fmt.Errorf("%s can't be drained now: %w", name, err)
		}
		for _, g := range m.Guests {
			if g.Alone {
				off[g.Guest] = append(off[g.Guest], name)
			}
		}
	}
	for _, g := range s.Guests {
		if !replicated(&g) {
			continue
		}
		before := &g
		if i := slices.IndexFunc(earlier.Guests, func(o console.Guest) bool { return o.Name == g.Name }); i >= 0 {
			before = &earlier.Guests[i]
		}
		outages := len(off[g.Name])
		resyncs := time.Duration(outages) * resyncTime(before, &g, u.outage)
		if outages == 0 && (slices.Contains(f.Members, g.Primary) || slices.Contains(f.Members, g.Replica)) {
			resyncs = 2 * resyncDelay // its replica moves instead
		}
		f.Guests = append(f.Guests, guestForecast{g.Name, append([]string{}, off[g.Name]...), int64((time.Duration(outages)*u.outage + resyncs).Seconds()), int64(resyncs.Seconds())})
	}
	return u.p.write(u.cmd.OutOrStdout(), f, func(w io.Writer) { f.show(w, u.outage) })
}

func (f *rollingForecast) show(w io.Writer, outage time.Duration) {
	fmt.Fprintln(w, "dry run: would service", textfmt.Text(strings.Join(f.Members, ", then ")))
	rows := [][]string{{"GUEST", "ONE COPY", "OF WHICH RESYNC", "WHILE OFF"}}
	for _, g := range f.Guests {
		rows = append(rows, []string{g.Name, (time.Duration(g.OneCopySeconds) * time.Second).String(), (time.Duration(g.ResyncSeconds) * time.Second).String(), strings.Join(g.Off, ", ")})
	}
	table(w, rows)
	fmt.Fprintf(w, "Estimated for %v per host (--outage), the guests' current disk writes, and a link of 1 Gbit/s.\n", outage)
	for _, why := range f.Waits {
		fmt.Fprintln(w, "WAIT:", textfmt.Text(why))
	}
}
