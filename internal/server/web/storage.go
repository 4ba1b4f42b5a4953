package web

import (
	"fmt"
	"math"

	"github.com/pollux-ha/pollux/console"
)

// consumersShown is how many guests each storage lists on the page of all hosts.
const consumersShown = 5

// storageCard is one host's storage, with its largest guests.
type storageCard struct {
	console.Storage
	More int // guests that are not listed
}

func (s storageCard) UsedBytes() uint64 { return s.TotalBytes - min(s.FreeBytes, s.TotalBytes) }
func (s storageCard) Low() bool         { return s.FreeBytes < s.ReserveBytes }

func (v *visit) diskUse() map[string]uint64 {
	all, _ := past[console.StorageList](v, "/storage") // the guest list works without it
	return all.DiskBytes()
}

// lookStorage shows what fills the hosts, or one of them.
func lookStorage(v *visit) (*view, error) {
	all, err := sharedFor[console.StorageList](v, "/storage", pastFor, false)
	if err != nil {
		return nil, err
	}
	host := v.URL.Query().Get("host")
	o, fullest := &view{Heading: "No storage found"}, -1.0
	var cards []storageCard
	var unavailable []string
	for _, s := range all {
		c := storageCard{Storage: s}
		if host == "" {
			c.More = max(0, len(s.Guests)-consumersShown)
			c.Guests = s.Guests[:len(s.Guests)-c.More]
		} else if s.Host != host {
			continue
		}
		cards = append(cards, c)
		if c.Low() {
			o.Tone = careful
		}
		if used := float64(c.UsedBytes()) / float64(max(s.TotalBytes, 1)); s.Problem != "" {
			unavailable = append(unavailable, s.Name+" on "+s.Host)
		} else if used > fullest {
			fullest, o.Heading = used, fmt.Sprintf("The fullest storage is %s on %s, at %.0f %%", s.Name, s.Host, math.Round(100*used))
		}
	}
	if len(unavailable) > 0 {
		o.Heading, o.Tone = "Storage is unavailable: "+and(unavailable), act
	}
	o.Body = cards
	return o, nil
}
