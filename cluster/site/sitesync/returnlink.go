package sitesync

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/pollux-ha/pollux/cluster/site"
)

// Guests go back to their first site over a return link, which carries only standby disks. The first site opens it when it
// learns of a site failover or move, and offers its token in heartbeats. Of the two links, one is always taken over: a
// site reopens the link on which it receives when the other one has been taken over anew.

// ReturnOffer invites a site that has taken over to send the guests back.
type ReturnOffer struct {
	Address   string `json:"address"`
	Token     string `json:"token"`
	RateBytes int64  `json:"rate_bytes,omitempty"`
}

// opposite returns the link in the other direction.
func (s *Sites) opposite(t *site.Site) (site.Site, bool) {
	o, err := s.Find(t.OppositeName())
	return o, err == nil && t.IsOpposite(&o)
}

// Directed returns the link with a name if it sends or receives as wanted, and otherwise its opposite if there is one.
func (s *Sites) Directed(name string, sending bool) (site.Site, error) {
	t, err := s.Find(name)
	if o, linked := s.opposite(&t); err == nil && linked && (t.To != nil) != sending {
		return o, nil
	}
	return t, err
}

// openOpposite lets the guests come back after the site has taken over at a time.
func (l *client) openOpposite(ctx context.Context, at time.Time) error {
	from, linked := l.opposite(l.to)
	cfg := l.deps.Config
	switch _, unused := l.Find(l.to.OppositeName()); {
	case linked && from.Follows.Equal(at):
		return nil
	case linked:
		from.TakenOver, from.Move, from.Follows = time.Time{}, "", at
	case unused == nil:
		return fmt.Errorf("the guests can't be sent back while another site is named %s", l.to.OppositeName())
	case !l.to.Retains() || cfg.APIAddress == "" || cmp.Or(l.to.To.ReturnHost, cfg.Name) != cfg.Name || l.to.To.ReturnHost == "" && !l.hostsMostGuests():
		return nil
	default:
		from = site.Site{Since: time.Now().UTC(), ReturnOf: l.to.Name, Follows: at}
		from.Settings = site.Settings{Name: l.to.OppositeName(), From: &site.From{Host: cfg.Name, Standby: true}}
		from.Issued = credential{l.deps.Identity.CAFingerprint(), cfg.Name, from.Name, rand.Text()}.text()
		from.Secret = hash(from.Issued)
	}
	return l.changeLink(ctx, &from, "opened")
}

// hostsMostGuests reports whether no host has the disks of more sent guests than this one.
func (l *client) hostsMostGuests() bool {
	counts, most := map[string]int{}, 0
	for _, guest := range l.guests(l.to) {
		a, _ := l.deps.Node.Guest(guest)
		for _, host := range a.Spec.Hosts {
			if l.alive(host) {
				counts[host]++
				most = max(most, counts[host])
			}
		}
	}
	return counts[l.deps.Config.Name] == most
}

// changeLink posts a change that follows from the other site's state. It fails if the link was changed meanwhile.
func (s *Sites) changeLink(ctx context.Context, t *site.Site, change string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	old := s.deps.Node.Document(site.Kind, t.Name)
	old.Version = t.Version
	if err := s.deps.Node.Post(ctx, old, t, ""); err != nil {
		return err
	}
	s.note(t, "", "link", map[string]any{"change": change, "settings": t.Settings})
	return nil
}

// returnOffer returns nil unless this host waits for the guests to come back.
func (l *client) returnOffer() *ReturnOffer {
	from, linked := l.opposite(l.to)
	if !linked || from.Issued == "" || from.From.Host != l.deps.Config.Name || !from.TakenOver.IsZero() {
		return nil
	}
	return &ReturnOffer{cmp.Or(l.to.To.ReturnAddress, l.deps.Config.APIAddress), from.Issued, l.to.To.RateBytes}
}

// noteOffer stores a return link. After a site failover it stays paused: the first site may be in an intruder's hands.
func (s *Sites) noteOffer(ctx context.Context, from *site.Site, o ReturnOffer) error {
	if !from.Retains() || !from.From.Standby || from.Secret == "" || from.TakenOver.IsZero() {
		return nil
	}
	to, linked := s.opposite(from)
	if _, unused := s.Find(from.OppositeName()); !linked && unused == nil {
		return fmt.Errorf("the guests can't be sent back while another site is named %s", from.OppositeName())
	}
	if linked && to.Secret == o.Token && to.To.Address == o.Address && to.To.RateBytes == o.RateBytes {
		return nil
	}
	if !linked {
		to = site.Site{Since: time.Now().UTC(), ReturnOf: from.Name}
	}
	to.Settings = site.Settings{Name: from.OppositeName(), To: &site.To{Address: o.Address, RateBytes: o.RateBytes, RPOSeconds: int64(site.ReturnRPO.Seconds())}}
	to.Secret, to.Paused = o.Token, from.Move == ""
	if _, invalid := parseCredential(o.Token); invalid != nil || to.Complete() != nil {
		return errors.New("the offer to send the guests back is invalid")
	}
	return s.changeLink(ctx, &to, "recorded")
}

// pauseReturn pauses or resumes the return link of a site that has been taken over.
func (s *Sites) pauseReturn(ctx context.Context, from *site.Site, paused bool) error {
	to, linked := s.opposite(from)
	if !linked || to.Retains() || to.Paused == paused {
		return nil
	}
	to.Paused = paused
	return s.changeLink(ctx, &to, map[bool]string{true: "paused", false: "resumed"}[paused])
}

// holds returns the guests that have come from a site and are still here.
func (s *Sites) holds(from *site.Site) map[string]time.Time {
	if !from.From.Standby {
		return nil
	}
	all := map[string]time.Time{}
	for _, guest := range s.recorded(from) {
		if _, exists := s.deps.Node.Guest(guest); exists {
			if at := s.record(from, guest).Taken; !at.IsZero() {
				all[guest] = at
			}
		}
	}
	return all
}
